/* Keeps a tenth of the lock table free of advisory locks.

   Any role may take them, and they outlast the error that a full table raises. No session could then log in, not even the
   agent's, and a reader's replay would fail. PostgreSQL has no hook for locks, so its table of built-in functions gets a
   wrapper for each function that takes an advisory lock.

   Counting the locks reads the whole table. So each call draws a ticket, and one count admits a batch of tickets. */
#include "preload.h"

#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "errors.h"

#define ADVISORY_PERCENT 90
#define BATCH_PERCENT 1
#define RECOUNT_NS 100000000 /* after a refusal; clients that retry must not keep the lock manager busy with counts */
#define NAP_US 10000
#define ADVISORY 2                           /* USER_LOCKMETHOD (storage/lock.h) */
#define OUT_OF_MEMORY (5 | 3 << 6 | 2 << 12) /* MAKE_SQLSTATE of 53200, as for a full lock table */

typedef uintptr_t sql_function(void *call);

struct builtin { /* FmgrBuiltin (utils/fmgrtab.h) */
  uint32_t oid, attributes;
  const char *name;
  sql_function *function;
};

struct held_lock { /* LockInstanceData (storage/lock.h) */
  uint8_t tag[15], method;
  uint64_t holder[5];
};

struct lock_list { /* LockData */
  int count;
  struct held_lock *locks;
};

extern struct builtin fmgr_builtins[] __attribute__((weak));
extern const int fmgr_nbuiltins __attribute__((weak));
extern bool (*needs_fmgr_hook)(uint32_t oid) __attribute__((weak));
extern int max_locks_per_xact __attribute__((weak));
extern int MaxConnections __attribute__((weak));
extern int max_prepared_xacts __attribute__((weak));
struct lock_list *GetLockStatusData(void) __attribute__((weak));
void pfree(void *memory) __attribute__((weak));

static struct {
  _Atomic int64_t drawn;    /* the next ticket */
  _Atomic int64_t admitted; /* lower tickets need no count */
  _Atomic int64_t full_at;  /* when the last count began that reached the limit */
} *tickets;                 /* shared by all processes of the server */

/* Return a share of the table's size, as PostgreSQL's manual gives it. Background processes add a little to that. */
static int64_t find_share(int percent) {
  return (int64_t)max_locks_per_xact * (MaxConnections + max_prepared_xacts) * percent / 100;
}

static int compare_tags(const void *one, const void *other) {
  return memcmp(one, other, sizeof ((struct held_lock *)0)->tag);
}

/* Return the entries that advisory locks take. The table has space for twice as many holders as locked objects. */
static int count_advisory_locks(void) {
  struct lock_list *list = GetLockStatusData();
  struct held_lock *locks = list->locks;
  int holders = 0;
  for (int at = 0; at < list->count; at++)
    if (locks[at].method == ADVISORY) locks[holders++] = locks[at];
  qsort(locks, holders, sizeof *locks, compare_tags);
  int objects = 0;
  for (int at = 0; at < holders; at++) objects += !at || compare_tags(&locks[at - 1], &locks[at]);
  pfree(locks);
  pfree(list);
  return objects > holders / 2 ? objects : holders / 2;
}

static void refuse_advisory_lock(void) {
  errstart(ERROR, nullptr);
  errcode(OUT_OF_MEMORY);
  errmsg("too many advisory locks");
  errdetail("All sessions together may hold %ld advisory locks.", (long)find_share(ADVISORY_PERCENT));
  errhint("Release advisory locks, or raise spec.parameters.max_locks_per_transaction.");
  errfinish(__FILE__, __LINE__, __func__);
}

/* Raise an error if a count that began during this call has reached the limit. */
static void admit_advisory_lock(void) {
  const int64_t ticket = tickets->drawn++;
  const int64_t called_at = read_clock();
  while (ticket >= tickets->admitted) {
    const int64_t now = read_clock();
    if (tickets->full_at >= called_at) refuse_advisory_lock();
    else if (now - tickets->full_at < RECOUNT_NS) usleep(NAP_US);
    else if (count_advisory_locks() >= find_share(ADVISORY_PERCENT)) tickets->full_at = now;
    else tickets->admitted = ticket + 1 + find_share(BATCH_PERCENT);
  }
}

#define VARIANTS(DO, name) DO(name##_int4) DO(name##_int8) DO(name##_shared_int4) DO(name##_shared_int8)
#define FUNCTIONS(DO) \
  VARIANTS(DO, pg_advisory_lock) \
  VARIANTS(DO, pg_advisory_xact_lock) \
  VARIANTS(DO, pg_try_advisory_lock) \
  VARIANTS(DO, pg_try_advisory_xact_lock)

#define DEFINE_WRAPPER(name) \
  sql_function name __attribute__((weak)); \
  static uintptr_t limited_##name(void *call) { \
    admit_advisory_lock(); \
    return name(call); \
  }
FUNCTIONS(DEFINE_WRAPPER)

#define LIST_WRAPPER(name) {.original = name, .limited = limited_##name},
static struct wrapper {
  sql_function *original, *limited;
  uint32_t oid;
} wrappers[] = {FUNCTIONS(LIST_WRAPPER)};
#define WRAPPERS (sizeof wrappers / sizeof *wrappers)

/* JIT-compiled code would call the original by its name, unless the function needs a hook (fmgr_symbol, fmgr.c). */
static bool is_wrapped(uint32_t oid) {
  for (size_t at = 0; at < WRAPPERS; at++)
    if (wrappers[at].oid == oid) return true;
  return false;
}

/* The dynamic linker has made the table read-only. */
static void wrap_builtin(struct builtin *builtin, struct wrapper *wrapper) {
  const uintptr_t size = (uintptr_t)getpagesize();
  void *page = (void *)((uintptr_t)&builtin->function / size * size);
  if (mprotect(page, size, PROT_READ | PROT_WRITE)) die("the table of built-in functions cannot be changed");
  builtin->function = wrapper->limited;
  wrapper->oid = builtin->oid;
  if (mprotect(page, size, PROT_READ)) die("the table of built-in functions cannot be protected");
}

/* Other programs load the library too, and have no such table. The comparison proves the table's layout. */
__attribute__((constructor)) static void limit_advisory_locks(void) {
  if (!fmgr_builtins) return;
  tickets = mmap(nullptr, sizeof *tickets, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
  if (tickets == MAP_FAILED) die("there is no memory to count advisory locks");
  for (int row = 0; row < fmgr_nbuiltins; row++)
    for (size_t at = 0; at < WRAPPERS; at++)
      if (fmgr_builtins[row].function == wrappers[at].original) wrap_builtin(&fmgr_builtins[row], &wrappers[at]);
  needs_fmgr_hook = is_wrapped;
}
