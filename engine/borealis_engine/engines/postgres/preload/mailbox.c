/* The mailbox: commits notify the agent and are released through shared memory, bypassing the walsender.
   See docs/design/commit-and-failover.md#the-mailbox.

   A backend that is about to sleep in SyncRepWaitForLSN posts how far pg_wal is flushed, and sleeps on a futex instead. The
   agent reads that WAL from the file, and publishes the durable LSN. The backend then ends its own wait, as the walsender would.

   Invariants: a wait ends here only if the durable LSN covers it. The walsender still sends all WAL and receives status
   updates, so it ends every wait that is not ended here. */
#include "mailbox.h"

#include <endian.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/futex.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include "internals.h"
#include "layout_proof.h"
#include "mailbox_table.h"

#define VARIABLE "BOREALIS_MAILBOX"
#define MS 1000000LL
#define NAP_NS (25 * MS)
#define HURRY_NS (100 * MS) /* without naps, after a process has needed the walsender */
#ifndef PATIENCE_NS
#define PATIENCE_NS (250 * MS) /* then PostgreSQL's own wait takes over, which also watches the postmaster */
#endif
#define FULL_MESSAGE (15 * PAGE) /* a walsender that is behind sends more at once (MAX_SEND_SIZE, walsender.c) */

static struct mailbox_table *table;
static char doorbell_path[PATH_MAX];

__attribute__((constructor)) static void map_mailbox(void) {
  table = map_table(VARIABLE, MAILBOX_MAGIC);
  if (table) snprintf(doorbell_path, sizeof doorbell_path, "%s-doorbell", getenv(VARIABLE));
}

/* Sleep unless the futex differs from `value`. Return 0 at the time `until`. */
static int sleep_on(_Atomic uint32_t *futex, uint32_t value, uint32_t bits, int64_t until) {
  struct timespec deadline = {until / (1000 * MS), until % (1000 * MS)};
  return !syscall(SYS_futex, futex, FUTEX_WAIT_BITSET, value, &deadline, nullptr, bits) || errno == EAGAIN || errno == EINTR;
}

/* --- the walsender */

void hurry_walsender(void) {
  if (table && !atomic_exchange(&table->is_hurried, 1)) syscall(SYS_futex, &table->is_hurried, FUTEX_WAKE, 1);
}

void sleep_ms(long milliseconds) {
  hurry_walsender();
  nanosleep(&(struct timespec){.tv_nsec = milliseconds * 1000000}, nullptr);
}

/* Whether this is one whole XLogData, with which the walsender has caught up. */
static int is_last_wal(const char *sent, size_t size) {
  uint32_t length;
  if (size < 6 || size >= FULL_MESSAGE || sent[0] != 'd' || sent[5] != 'w') return 0;
  memcpy(&length, sent + 1, sizeof length);
  return be32toh(length) == size - 1;
}

/* The walsender does not wait for its latch here, so backends do not signal it. */
void nap_after(const void *sent, size_t size) {
  static uint64_t commits;
  static int64_t hurried_until;
  if (!table || !process_id() || table->walsender != (uint64_t)process_id() || !is_last_wal(sent, size)) return;
  int64_t now = read_clock();
  if (now < hurried_until || commits == table->commits) return;
  commits = table->commits;
  sleep_on(&table->is_hurried, 0, FUTEX_BITSET_MATCH_ANY, now + NAP_NS);
  if (atomic_exchange(&table->is_hurried, 0)) hurried_until = now + HURRY_NS;
}

/* --- a backend */

/* The doorbell is a FIFO. It is open for reading too, so a write never raises SIGPIPE. */
static void ring_doorbell(void) {
  static int fd = -1;
  if (fd < 0) fd = (int)syscall(SYS_openat, AT_FDCWD, doorbell_path, O_RDWR | O_NONBLOCK | O_CLOEXEC);
  if (syscall(SYS_write, fd, "", 1) != 1) hurry_walsender();
}

static void post_commit(void) {
  uint64_t flushed = flushed_lsn();
  uint64_t known = table->flushed;
  if (!known) table->segment_size = segment_size();
  while (known < flushed && !atomic_compare_exchange_weak(&table->flushed, &known, flushed)) continue;
  uint64_t number = ++table->commits;
  if (number == table->ring_at) ring_doorbell();
}

/* Return whether `end` became durable before the timeout, and before the statement was cancelled. */
static int await_release(uint64_t end) {
  _Atomic uint32_t *futex = mailbox_futex(table, end);
  int64_t until = read_clock() + PATIENCE_NS;
  for (;;) {
    uint32_t value = *futex;
    if (table->durable >= end) return 1;
    if (is_interrupted() || !sleep_on(futex, value, mailbox_bit(end), until)) return 0;
  }
}

int await_mailbox(uint64_t end) {
  if (!table || !table->walsender || !layout_proven()) return 0;
  post_commit();
  return await_release(end);
}

/* A subscription waits for the walsender before each of its messages anyway. */
static int may_post(void) { return layout_proven() && !is_subscriber() && waits_for_standby(); }

int epoll_wait(int fd, struct epoll_event *events, int count, int timeout) {
  NEXT(epoll_wait);
  static uint64_t posted;
  if (!table || !sleeps_for_standby() || !table->walsender) return next(fd, events, count, timeout);
  if (posted == transaction_end() || !may_post()) {
    hurry_walsender();
    return next(fd, events, count, timeout);
  }
  posted = transaction_end();
  if (await_mailbox(posted)) end_standby_wait();
  return 0; /* as after a timeout: SyncRepWaitForLSN checks its state and its interrupts, and may sleep again */
}
