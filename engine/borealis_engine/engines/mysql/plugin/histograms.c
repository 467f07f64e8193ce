#include "histograms.h"

#include <pthread.h>
#include <stdint.h>
#include <string.h>

enum { SEARCHED_WORDS = 48 };
static _Atomic uintptr_t *shown; /* the field of mysqld's sys_var that locates the value of @@read_only */
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static unsigned analyzing; /* threads; guarded by `lock` */
static thread_local bool is_analyzing;

static uintptr_t locate(const _Atomic bool *value) { return (uintptr_t)value - (uintptr_t)mysqld_globals; }

void find_read_only(void) {
  if (!mysqld_globals || !&mysqld_read_only || !&mysqld_refuses_writes) return;
  _Atomic uintptr_t *words = (void *)mysqld_variable("read_only", strlen("read_only"));
  for (size_t at = 0; words && !shown && at < SEARCHED_WORDS; at++)
    if (words[at] == locate(&mysqld_read_only)) shown = &words[at];
}

void allow_histograms(void) {
  if (is_analyzing || !shown) return;
  is_analyzing = true;
  pthread_mutex_lock(&lock);
  analyzing++;
  *shown = locate(&mysqld_refuses_writes);
  mysqld_read_only = false;
  pthread_mutex_unlock(&lock);
}

void forbid_histograms(void) {
  if (!is_analyzing) return;
  is_analyzing = false;
  pthread_mutex_lock(&lock);
  if (!--analyzing) {
    mysqld_read_only = mysqld_refuses_writes;
    *shown = locate(&mysqld_read_only);
  }
  pthread_mutex_unlock(&lock);
}
