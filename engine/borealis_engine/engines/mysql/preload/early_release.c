/* With borealis_early_lock_release, a sync of the binlog returns at once, so mysqld commits the group and frees its locks.
   A thread of this file waits at the gate in its place (docs/design/mysql.md).

   Invariant: nothing is written to a guarded socket while a group that was released before the write began is not durable.
   Neither KILL nor a timeout ends that wait. If the agent is gone, the server exits. */
#include "early_release.h"

#include <pthread.h>

#include "rules.h"

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* guards `newest`, and all changes of the two counters */
static pthread_cond_t has_released = PTHREAD_COND_INITIALIZER;
static pthread_cond_t has_confirmed = PTHREAD_COND_INITIALIZER;
static struct binlog_end newest; /* of all groups that were released */

static thread_local int may_release;
static thread_local int guarded = -1;

static uint64_t get(const uint64_t *field) { return __atomic_load_n(field, __ATOMIC_SEQ_CST); }
static void put(uint64_t *field, uint64_t value) { __atomic_store_n(field, value, __ATOMIC_SEQ_CST); }

void borealis_allow_release(int is_allowed) { may_release = is_allowed; }

int borealis_guard_answers(int fd) {
  int before = guarded;
  guarded = fd;
  return before;
}

/* One request covers all groups that were released during the last one. */
static void *confirm_groups(void *) {
  pthread_mutex_lock(&lock);
  for (;;) {
    while (rules->confirmed == rules->released) pthread_cond_wait(&has_released, &lock);
    uint64_t number = rules->released;
    struct binlog_end end = newest;
    pthread_mutex_unlock(&lock);
    await_volume(end);
    pthread_mutex_lock(&lock);
    put(&rules->confirmed, number);
    pthread_cond_broadcast(&has_confirmed);
  }
  return nullptr;
}

/* Under the lock: return whether the thread runs. Without a free process ID, commits wait at the gate as usual. */
static int start_confirming(void) {
  static int is_started;
  pthread_t thread;
  if (!is_started) is_started = !pthread_create(&thread, nullptr, confirm_groups, nullptr);
  return is_started;
}

static int is_later(struct binlog_end one, struct binlog_end other) {
  return one.number > other.number || (one.number == other.number && one.size > other.size);
}

/* The agent sets `holds_locks` and then reads `released`. So it either counts this group, or this call sees the flag. */
int release_early(struct binlog_end end) {
  if (!may_release) return 0;
  pthread_mutex_lock(&lock);
  int is_taken = start_confirming();
  if (is_taken) {
    if (is_later(end, newest)) newest = end; /* a rotation may sync beside a group */
    put(&rules->released, rules->released + 1);
    pthread_cond_signal(&has_released);
  }
  pthread_mutex_unlock(&lock);
  return is_taken && !get(&rules->holds_locks);
}

void await_released(int fd) {
  if (fd != guarded || !rules) return;
  uint64_t wanted = get(&rules->released);
  if (get(&rules->confirmed) >= wanted) return;
  pthread_mutex_lock(&lock);
  while (rules->confirmed < wanted) pthread_cond_wait(&has_confirmed, &lock);
  pthread_mutex_unlock(&lock);
}
