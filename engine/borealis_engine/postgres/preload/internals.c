/* Reads variables of PostgreSQL 15 to 18 without its headers, so that one build fits all of them. */
#include "internals.h"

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
#define PROC_WORDS 128 /* of PGPROC that are searched; `waitLSN` is in the first half */

extern int MyProcPid __attribute__((weak));
extern int *MyProcPort __attribute__((weak));
extern uint64_t XactLastRecEnd __attribute__((weak));
extern uint64_t *MyProc __attribute__((weak));
extern uint64_t *WalSndCtl __attribute__((weak));
extern int XLOGbuffers __attribute__((weak));
extern volatile uint32_t CritSectionCount __attribute__((weak));
extern volatile int QueryCancelPending __attribute__((weak));
extern volatile int ProcDiePending __attribute__((weak));
uint32_t GetTopTransactionIdIfAny(void) __attribute__((weak));
void WalSndWakeup(int physical, int logical) __attribute__((weak)); /* without parameters in PostgreSQL 15 */

int process_id(void) { return &MyProcPid ? MyProcPid : 0; }
int client_socket(void) { return &MyProcPort && MyProcPort ? MyProcPort[SOCKET_AT] : -1; }
uint64_t transaction_end(void) { return &XactLastRecEnd ? XactLastRecEnd : 0; }
uint64_t log_buffer_size(void) { return &XLOGbuffers ? (uint64_t)XLOGbuffers * PAGE : 0; }

/* The place of `waitLSN` differs between versions, so it is searched. No other process waits for the same record. */
int waits_for_standby(void) {
  uint64_t end = transaction_end();
  if (!end || !&MyProc || !MyProc) return 0;
  for (int word = 0; word + 1 < PROC_WORDS; word++)
    if (MyProc[word] == end && (int32_t)MyProc[word + 1] == WAITING) return 1;
  return 0;
}

uint64_t confirmed_lsn(enum confirmation which) {
  return &WalSndCtl && WalSndCtl ? __atomic_load_n(&WalSndCtl[CONFIRMED_AT + which], __ATOMIC_ACQUIRE) : 0;
}

int may_pause_transaction(void) {
  if (!GetTopTransactionIdIfAny || !&CritSectionCount || !&QueryCancelPending || !&ProcDiePending) return 0;
  return GetTopTransactionIdIfAny() && !CritSectionCount && !QueryCancelPending && !ProcDiePending;
}

void wake_walsenders(void) {
  if (WalSndWakeup) WalSndWakeup(1, 1);
}
