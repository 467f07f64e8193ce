/* The agent's end of the shared-memory commit mailbox (postgres/preload/mailbox.c). The native leader thread calls it
   while the fast path is active, and postgres/log/mailbox.py otherwise.

   Invariant: only WAL is read that PostgreSQL has flushed. Its segment cannot be recycled or evicted meanwhile, because the
   walsender has not been notified that it is durable. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <limits.h>
#include <linux/futex.h>
#include <stdio.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "../preload/mailbox_table.h"
#include "fastpath.h"

static_assert(sizeof(struct mailbox_table) <= MAILBOX_SIZE, "the table fits into its file");

void mailbox_open(mailbox_state *box, uint64_t walsender) {
  struct mailbox_table *table = box->table;
  table->walsender = walsender;
}

static void open_segment(mailbox_state *box, uint64_t number, uint64_t size) {
  char name[32];
  uint64_t in_4_gib = (1ULL << 32) / size;
  snprintf(name, sizeof name, "%08X%08X%08X", box->timeline, (uint32_t)(number / in_4_gib), (uint32_t)(number % in_4_gib));
  if (box->segment_fd >= 0) close(box->segment_fd);
  box->segment_fd = openat(box->folder_fd, name, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
  box->segment = number;
}

/* Read up to the end of the segment at most. */
static ssize_t read_wal(mailbox_state *box, uint64_t lsn, void *log, size_t size) {
  struct mailbox_table *table = box->table;
  uint64_t segment_size = table->segment_size;
  if (box->segment_fd < 0 || box->segment != lsn / segment_size) open_segment(box, lsn / segment_size, segment_size);
  return pread(box->segment_fd, log, size, (off_t)(lsn % segment_size));
}

size_t mailbox_collect(mailbox_state *box, uint64_t end, void *log, size_t capacity) {
  struct mailbox_table *table = box->table;
  uint64_t commits = table->commits; /* first: a commit is counted after it has raised `flushed` */
  uint64_t flushed = table->flushed;
  box->pieces = commits > box->commits ? commits - box->commits : 1;
  box->commits = commits;
  box->has_more = flushed > end;
  if (!box->has_more || capacity == 0) return 0;
  ssize_t size = read_wal(box, end, log, flushed - end < capacity ? flushed - end : capacity);
  box->has_more = size > 0 && end + (uint64_t)size < flushed;
  return size > 0 ? (size_t)size : 0; /* the walsender delivers WAL that cannot be read here, or reports the error */
}

int mailbox_expect(mailbox_state *box, uint64_t commits) {
  struct mailbox_table *table = box->table;
  table->ring_at = box->commits + commits;
  return commits && (box->has_more || table->commits >= box->commits + commits);
}

void mailbox_release(mailbox_state *box, uint64_t durable) {
  struct mailbox_table *table = box->table;
  uint64_t from = table->durable + 1;
  if (durable < from) return;
  table->durable = durable;
  uint64_t flushed = table->flushed; /* read after the store: a later commit has yet to check the durable LSN */
  uint64_t upto = flushed < durable ? flushed : durable;
  if (upto > from + MAILBOX_FUTEXES * MAILBOX_SPAN) from = upto - MAILBOX_FUTEXES * MAILBOX_SPAN; /* that is every bit */
  while (from <= upto) {
    uint64_t last = from | (MAILBOX_SPAN - 1);
    if (last > upto) last = upto;
    uint32_t bits = (mailbox_bit(last) - mailbox_bit(from)) | mailbox_bit(last);
    _Atomic uint32_t *futex = mailbox_futex(table, from);
    ++*futex;
    syscall(SYS_futex, futex, FUTEX_WAKE_BITSET, INT_MAX, nullptr, nullptr, bits);
    from = last + 1;
  }
}
