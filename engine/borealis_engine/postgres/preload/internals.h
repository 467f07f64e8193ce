/* All that this library reads of PostgreSQL's private memory. No release of PostgreSQL promises its layout, so the agent
   proves it before an instance becomes the writer (layout_proof.h).

   Other programs load the library too, and have none of these variables. Each function returns 0 there, or -1. */
#ifndef BOREALIS_INTERNALS_H
#define BOREALIS_INTERNALS_H
#include "preload.h"

enum confirmation { WRITTEN, FLUSHED }; /* SYNC_REP_WAIT_WRITE and SYNC_REP_WAIT_FLUSH (replication/syncrep.h) */

#pragma GCC visibility push(hidden)
int process_id(void);                            /* as `getpid`, without a system call */
int client_socket(void);                         /* -1 in a process that has no client */
uint64_t transaction_end(void);                  /* LSN behind the last record of this process's transaction, or 0 */
int waits_for_standby(void);                     /* whether this process is in SyncRepWaitForLSN, for that LSN */
uint64_t confirmed_lsn(enum confirmation which); /* by the synchronous standby, which is the volume; 0 before it reports */
uint64_t log_buffer_size(void);                  /* the most bytes of log that one call writes */
int may_pause_transaction(void);                 /* whether it has changed data, and is neither committing nor cancelled */
void wake_walsenders(void);
#pragma GCC visibility pop
#endif
