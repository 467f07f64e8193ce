/* With synchronous_commit = local, PostgreSQL flushes a commit to pg_wal, and does not wait for the volume. This file moves
   that wait to the session's next `send` (docs/design/commit-and-failover.md).

   Invariant: after such a commit, the process sends nothing until it is durable. That covers notices and rows too, and
   messages to other servers, as by dblink. Neither a cancel nor a termination ends the wait. */
#include "local_commits.h"

#include <errno.h>

#include "internals.h"
#include "layout_proof.h"
#include "lease.h"
#include "mailbox.h"

/* Each promotion proves the first two. Tests build the library with a wrong one. */
#ifndef LOCAL_FLUSH
#define LOCAL_FLUSH 1 /* SYNCHRONOUS_COMMIT_LOCAL_FLUSH (access/xact.h) */
#endif
#define COMMIT 0          /* XACT_EVENT_COMMIT */
#define PREPARE 4         /* XACT_EVENT_PREPARE */
#define USERSET 6         /* PGC_USERSET (utils/guc.h) */
#define DYNAMIC_DEFAULT 1 /* PGC_S_DYNAMIC_DEFAULT */
#define IDLE_IN_TRANSACTION 7 /* TimeoutId (utils/timeout.h) */
#define IDLE_SESSION (&TransactionTimeout ? 9 : 8)

extern int TransactionTimeout __attribute__((weak)); /* since PostgreSQL 17 */
extern int IdleSessionTimeout __attribute__((weak));
extern int IdleInTransactionSessionTimeout __attribute__((weak));
bool get_timeout_active(int id) __attribute__((weak));
void disable_timeout(int id, bool keep_indicator) __attribute__((weak));
void enable_timeout_after(int id, int milliseconds) __attribute__((weak));
extern int synchronous_commit __attribute__((weak));
extern uint64_t XactLastCommitEnd __attribute__((weak));
uint32_t GetTopTransactionIdIfAny(void) __attribute__((weak));
void RegisterXactCallback(void (*callback)(int event, void *argument), void *argument) __attribute__((weak));
void SetConfigOption(const char *name, const char *value, int context, int source) __attribute__((weak));

static uint64_t awaited; /* the end of the session's last such commit; 0 once it is durable */

static void note_commit(uint64_t end) {
  if (end > flushed_lsn()) return; /* it changed only temporary or unlogged tables, for which `on` does not wait either */
  if (witness_local_commit(end)) return;
  if (layout_proven() || serves_user()) awaited = end; /* the agent's sessions cannot wait for their own proof */
}

/* PostgreSQL calls it before it reverts SET LOCAL. It does not keep the position of a PREPARE. */
static void note_transaction_end(int event, void *) {
  if (synchronous_commit != LOCAL_FLUSH) return;
  if (event == COMMIT && GetTopTransactionIdIfAny()) note_commit(XactLastCommitEnd);
  if (event == PREPARE) note_commit(flushed_lsn());
}

void note_prepared_end(void) {
  if (has_volume() && synchronous_commit == LOCAL_FLUSH) note_commit(flushed_lsn());
}

void watch_local_commits(void) {
  if (!has_volume()) return;
  RegisterXactCallback(note_transaction_end, nullptr);
  SetConfigOption("borealis.durable_local_commits", "on", USERSET, DYNAMIC_DEFAULT);
}

/* The slow way, for a wait that the mailbox has not ended. */
static int await_confirmation(void) {
  for (int waits = 0; !layout_proven() || confirmed_lsn(FLUSHED) < awaited; waits++) {
    if (is_quitting() || is_orphaned() || lease_passed()) return 0;
    sleep_ms(waits < 100 ? 1 : 10);
  }
  return 1;
}

/* PostgreSQL starts its idle timers before it sends the acknowledgment. Return whether this one was running. */
static bool stop_timer(int id, int milliseconds) {
  if (!milliseconds || !get_timeout_active(id)) return false;
  disable_timeout(id, false);
  return true;
}

int await_local_commits(void) {
  if (!awaited) return 1;
  int before = errno;
  uint32_t event = report_standby_wait();
  bool is_idle = stop_timer(IDLE_SESSION, IdleSessionTimeout);
  bool is_in_transaction = stop_timer(IDLE_IN_TRANSACTION, IdleInTransactionSessionTimeout);
  if (await_mailbox(awaited) || await_confirmation()) awaited = 0;
  if (is_idle) enable_timeout_after(IDLE_SESSION, IdleSessionTimeout);
  if (is_in_transaction) enable_timeout_after(IDLE_IN_TRANSACTION, IdleInTransactionSessionTimeout);
  report_wait(event);
  errno = before;
  return !awaited;
}
