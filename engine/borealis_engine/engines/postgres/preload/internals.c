/* Reads variables of PostgreSQL 15 to 19 without its headers, so that one build fits all of them. */
#include "internals.h"

#include <signal.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

/* The assumptions. Tests build the library with wrong ones. */
#ifndef CONFIRMED_AT
#define CONFIRMED_AT 6 /* word of `lsn` in WalSndCtlData, behind three queues of two pointers (walsender_private.h) */
#endif
#ifndef WAITING
#define WAITING 1 /* SYNC_REP_WAITING (replication/syncrep.h), in PGPROC's `syncRepState`, which follows `waitLSN` */
#endif
#ifndef SOCKET_AT
#define SOCKET_AT 0 /* `sock` is the first int of Port (libpq/libpq-be.h) */
#endif
#define WAIT_COMPLETE (WAITING + 1) /* SYNC_REP_WAIT_COMPLETE */
#define WAIT_CLASS_IPC 0x08         /* the first byte of PG_WAIT_IPC (utils/wait_event.h) */
#define PROC_WORDS 128 /* of PGPROC that are searched; `waitLSN` is word 97 in PostgreSQL 19, and earlier before */

extern int MyProcPid __attribute__((weak));
extern int *MyProcPort __attribute__((weak));
extern uint64_t XactLastRecEnd __attribute__((weak));
extern uint64_t *MyProc __attribute__((weak));
extern uint64_t *WalSndCtl __attribute__((weak));
extern uint32_t *my_wait_event_info __attribute__((weak));
const char *pgstat_get_wait_event(uint32_t info) __attribute__((weak));
void SyncRepCleanupAtProcExit(void) __attribute__((weak));
extern int XLOGbuffers __attribute__((weak));
extern volatile uint32_t CritSectionCount __attribute__((weak));
extern volatile int QueryCancelPending __attribute__((weak));
extern volatile int ProcDiePending __attribute__((weak));
uint32_t GetTopTransactionIdIfAny(void) __attribute__((weak));
void WalSndWakeup(int physical, int logical) __attribute__((weak)); /* without parameters in PostgreSQL 15 */
extern void *MyReplicationSlot __attribute__((weak));
extern void *MyLogicalRepWorker __attribute__((weak));
extern uint32_t MyDatabaseId __attribute__((weak));
extern int wal_segment_size __attribute__((weak));
void XLogFlush(uint64_t end) __attribute__((weak));
uint64_t GetFlushRecPtr(uint32_t *timeline) __attribute__((weak));
uint64_t ReadNextFullTransactionId(void) __attribute__((weak));
void ProcArraySetReplicationSlotXmin(uint32_t xmin, uint32_t catalog_xmin, bool locked) __attribute__((weak));
void StartupReplicationSlots(void) __attribute__((weak));
void *ShmemInitStruct(const char *name, size_t size, bool *found) __attribute__((weak));
void XLogSetReplicationSlotMinimumLSN(uint64_t lsn) __attribute__((weak));
uint64_t XLogGetLastRemovedSegno(void) __attribute__((weak));
struct error_context { /* ErrorContextCallback (utils/elog.h) */
  struct error_context *previous;
  void (*callback)(void *);
  void *argument;
};
extern struct error_context *error_context_stack __attribute__((weak));
extern bool IsUnderPostmaster __attribute__((weak));
extern volatile uint32_t InterruptHoldoffCount __attribute__((weak));
bool superuser(void) __attribute__((weak));
uint32_t GetTopTransactionId(void) __attribute__((weak));
extern int MyBackendType __attribute__((weak));
const char *GetBackendTypeDesc(int type) __attribute__((weak));
extern volatile sig_atomic_t ShutdownRequestPending __attribute__((weak));
extern bool VacuumCostActive __attribute__((weak));
extern bool VacuumFailsafeActive __attribute__((weak)); /* since PostgreSQL 16 */
extern bool am_walsender __attribute__((weak));
bool IsTransactionOrTransactionBlock(void) __attribute__((weak));
extern pid_t PostmasterPid __attribute__((weak));
void ProcessProcSignalBarrier(void) __attribute__((weak));
extern struct { /* the beginning of WalUsage (executor/instrument.h) */
  int64_t records, page_images;
  uint64_t bytes;
} pgWalUsage __attribute__((weak));

int process_id(void) { return &MyProcPid ? MyProcPid : 0; }
int client_socket(void) { return &MyProcPort && MyProcPort ? MyProcPort[SOCKET_AT] : -1; }
uint64_t transaction_end(void) { return &XactLastRecEnd ? XactLastRecEnd : 0; }
uint64_t log_buffer_size(void) { return &XLOGbuffers ? (uint64_t)XLOGbuffers * PAGE : 0; }
uint64_t produced_log(void) { return &pgWalUsage ? pgWalUsage.bytes : 0; }
int is_critical(void) { return &CritSectionCount && CritSectionCount; }
uint64_t segment_size(void) { return &wal_segment_size ? (uint64_t)wal_segment_size : 0; }
int is_process(const char *type) { return GetBackendTypeDesc && !strcmp(GetBackendTypeDesc(MyBackendType), type); }

/* The WAL receiver records SIGTERM in the first variable up to PostgreSQL 17, and later in the second. */
int is_shutting_down(void) { return ShutdownRequestPending || ProcDiePending || is_orphaned(); }
int is_orphaned(void) { return getppid() != PostmasterPid; }

/* PostgreSQL blocks SIGQUIT only while it handles that signal, and then exits without acknowledging anything. */
int is_quitting(void) {
  sigset_t blocked;
  return !sigprocmask(SIG_BLOCK, nullptr, &blocked) && sigismember(&blocked, SIGQUIT);
}

/* The offset of `waitLSN` differs between versions, so it is searched for. No other process waits for the same record. */
static volatile int32_t *find_waiting_state(void) {
  uint64_t end = transaction_end();
  if (!end || !&MyProc || !MyProc) return nullptr;
  for (int word = 0; word + 1 < PROC_WORDS; word++)
    if (MyProc[word] == end && (int32_t)MyProc[word + 1] == WAITING) return (volatile int32_t *)&MyProc[word + 1];
  return nullptr;
}

int waits_for_standby(void) { return find_waiting_state() != nullptr; }

int sleeps_for_standby(void) {
  if (!&my_wait_event_info || *my_wait_event_info >> 24 != WAIT_CLASS_IPC) return 0;
  return !strcmp(pgstat_get_wait_event(*my_wait_event_info), "SyncRep");
}

void report_wait(uint32_t event) { *my_wait_event_info = event; }

/* The number of the wait event differs between versions. */
uint32_t report_standby_wait(void) {
  static uint32_t event;
  for (uint32_t each = WAIT_CLASS_IPC << 24; !event && (each & 0xFF) != 0xFF; each++)
    if (!strcmp(pgstat_get_wait_event(each), "SyncRep")) event = each;
  uint32_t before = *my_wait_event_info;
  report_wait(event);
  return before;
}

/* The walsender may do the same just now. It holds SyncRepLock then, which this process needs for its next wait. */
void end_standby_wait(void) {
  volatile int32_t *state = find_waiting_state();
  if (!state) return;
  SyncRepCleanupAtProcExit(); /* it only takes the process off the queue */
  *state = WAIT_COMPLETE;
}

uint64_t confirmed_lsn(enum confirmation which) {
  return &WalSndCtl && WalSndCtl ? __atomic_load_n(&WalSndCtl[CONFIRMED_AT + which], __ATOMIC_ACQUIRE) : 0;
}

int may_pause_transaction(void) {
  if (!GetTopTransactionIdIfAny || !&CritSectionCount || !&QueryCancelPending || !&ProcDiePending) return 0;
  return GetTopTransactionIdIfAny() && !CritSectionCount && !QueryCancelPending && !ProcDiePending;
}

int may_pause_statement(void) {
  if (!&MyDatabaseId || !MyDatabaseId || is_critical() || is_interrupted()) return 0;
  /* A vacuum that averts wraparound never pauses. In PostgreSQL 15, only the lack of a cost delay shows it. */
  return &VacuumFailsafeActive ? !VacuumFailsafeActive : has_cost_delay() || may_pause_transaction();
}

int has_cost_delay(void) { return &VacuumCostActive && VacuumCostActive; }

void wake_walsenders(void) {
  if (WalSndWakeup) WalSndWakeup(1, 1);
}

void flush_log(uint64_t end) { XLogFlush(end); }
int may_hold_lock(void) { return InterruptHoldoffCount > 0; }
void accept_barrier(void) { ProcessProcSignalBarrier(); }

int serves_user(void) {
  struct sockaddr_storage address;
  socklen_t size = sizeof address;
  int fd = client_socket();
  return fd != -1 && (getsockname(fd, (struct sockaddr *)&address, &size) || address.ss_family != AF_UNIX);
}

int is_interrupted(void) { return &QueryCancelPending && &ProcDiePending && (QueryCancelPending || ProcDiePending); }
int is_between_transactions(void) { return &MyDatabaseId && MyDatabaseId && !am_walsender && !IsTransactionOrTransactionBlock(); }
int is_decoding(void) { return &MyReplicationSlot && MyReplicationSlot && MyDatabaseId; }
int is_subscriber(void) { return &MyLogicalRepWorker && MyLogicalRepWorker; }
uint64_t flushed_lsn(void) { return GetFlushRecPtr(nullptr); }
void load_slots(void) { StartupReplicationSlots(); }

/* PostgreSQL assigns no transaction ID once the oldest one in use is 3 million short of 2^31 behind (varsup.c). */
void hold_catalog_rows(void) {
  const uint64_t first_normal = 3, oldest_age = (1ULL << 31) - 2000000;
  if (!ReadNextFullTransactionId) return;
  uint64_t next = ReadNextFullTransactionId();
  uint32_t oldest = next > oldest_age ? (uint32_t)(next - oldest_age) : 0;
  ProcArraySetReplicationSlotXmin(0, oldest < first_normal ? first_normal : oldest, false);
}

static void leave_single_user_mode(void *) { IsUnderPostmaster = true; }

/* GetNewTransactionId (varsup.c) enforces the stop only under a postmaster. A process that ended with the wrong flag
   would count as crashed, so the first message resets it: that is the warning about wraparound, or any error. */
void take_reserved_transaction_id(void) {
  if (!superuser || !&IsUnderPostmaster || !IsUnderPostmaster || !superuser()) return;
  struct error_context context = {.previous = error_context_stack, .callback = leave_single_user_mode};
  error_context_stack = &context;
  InterruptHoldoffCount++;
  IsUnderPostmaster = false;
  GetTopTransactionId();
  IsUnderPostmaster = true;
  InterruptHoldoffCount--;
  error_context_stack = context.previous;
}

/* `lastRemovedSegNo` follows `replicationSlotMinLSN` in XLogCtlData (xlog.c), which is found by a value that no WAL reaches. */
uint64_t *hold_wal(size_t size) {
  const uint64_t mark = 0xFEB04EA115000000;
  bool found;
  uint64_t *words = ShmemInitStruct("XLOG Ctl", size, &found), *last_removed = nullptr;
  XLogSetReplicationSlotMinimumLSN(mark);
  for (size_t at = 0; at + 1 < size / sizeof *words; at++)
    if (words[at] == mark) last_removed = &words[at + 1];
  XLogSetReplicationSlotMinimumLSN((uint64_t)wal_segment_size); /* the first segment */
  return last_removed;
}

void unremove_segment(uint64_t *last_removed, uint64_t number) {
  if (!last_removed) return;
  uint64_t removed = XLogGetLastRemovedSegno();
  if (removed >= number) /* the comparison proves that this is the right word */
    __atomic_compare_exchange_n(last_removed, &removed, number - 1, false, __ATOMIC_RELAXED, __ATOMIC_RELAXED);
}
