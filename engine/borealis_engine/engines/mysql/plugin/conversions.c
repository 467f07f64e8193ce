#include "conversions.h"

#include <pthread.h>

#include "session.h"
#include "words.h"

static error_handler *own_handler; /* of mysqld; NULL until the first login */

static bool ignores_texts(struct thread *thread) {
  const struct text query = mysqld_query(thread);
  if (!mentions(query, "\ninnodb_trx\ninformation_schema.processlist\n")) return false;
  return session.of_agent || has_word(query, "borealis_without_texts"); /* WITHOUT_TEXTS in mysql_waits.py */
}

static void handle_error(unsigned error, const char *message, int flags) {
  if (error == CANNOT_CONVERT && session.logged_in && ignores_texts(mysqld_thread())) return;
  own_handler(error, message, flags);
}

static void install(void) {
  own_handler = mysqld_error_handler;
  mysqld_error_handler = handle_error;
}

void filter_errors(void) {
  static pthread_once_t once = PTHREAD_ONCE_INIT;
  pthread_once(&once, install);
}

void stop_filtering_errors(void) {
  if (own_handler) mysqld_error_handler = own_handler;
}
