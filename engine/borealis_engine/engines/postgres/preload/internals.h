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
uint64_t transaction_end(void);                  /* end LSN of the last record of this process's transaction, or 0 */
int waits_for_standby(void);                     /* whether this process is in SyncRepWaitForLSN, for that LSN */
int sleeps_for_standby(void);                    /* whether it waits for its latch there, for any LSN */
void end_standby_wait(void);                     /* as the walsender does; only while it sleeps there */
uint32_t report_standby_wait(void);              /* show SyncRep in pg_stat_activity, and return the previous wait event */
void report_wait(uint32_t event);                /* both only in PostgreSQL */
uint64_t confirmed_lsn(enum confirmation which); /* by the synchronous standby, which is the volume; 0 before it reports */
uint64_t log_buffer_size(void);                  /* the most bytes of log that one call writes */
int may_pause_transaction(void);                 /* whether it has changed data, and is neither committing nor cancelled */
int may_pause_statement(void);                   /* the same without a transaction ID, as in a vacuum */
int has_cost_delay(void);                        /* whether it runs a vacuum that sleeps now and then */
void wake_walsenders(void);
void flush_log(uint64_t end); /* locally, so that walsenders send it; only where `may_pause_transaction` */
int serves_user(void);     /* whether its client has come by TCP. The agent connects by a unix socket */
int is_interrupted(void);  /* whether its statement is cancelled, or its session terminated */
int is_between_transactions(void); /* whether it has logged in, has no transaction, and is no walsender */
int is_decoding(void);     /* whether it holds a slot, and is connected to a database, as the log writer is not */
int is_subscriber(void);   /* whether it is a worker of a subscription */
uint64_t flushed_lsn(void); /* the end of the WAL that a primary has flushed locally */
uint64_t produced_log(void); /* bytes, by this process since its start */
int is_critical(void);       /* whether it is in a critical section, as for each write of log */
uint64_t segment_size(void);
int is_process(const char *type); /* by `backend_type` of pg_stat_activity */
int is_shutting_down(void);       /* whether an auxiliary process is to exit; only in PostgreSQL */
int is_orphaned(void);            /* whether its postmaster has died; only in PostgreSQL */
int is_quitting(void);            /* whether it handles an immediate shutdown */
int may_hold_lock(void);          /* an LWLock, each of which holds off interrupts; only in PostgreSQL */
/* The replay of DROP DATABASE, and of a database's copy, waits until every process has done this (procsignal.c). So a
   process that waits for replay has to call it. Only in PostgreSQL. */
void accept_barrier(void);

void load_slots(void);        /* from their files, as at a start. No slot may be in use */
void hold_catalog_rows(void); /* until PostgreSQL next computes the horizon of its slots */
/* Assign an ID to a superuser's transaction, also past the stop before wraparound. It may raise PostgreSQL's errors. */
void take_reserved_transaction_id(void);
/* Keep all WAL until PostgreSQL next computes what its slots need. Return the address of `lastRemovedSegNo`, or nullptr.
   `size` is the size of XLogCtl. */
uint64_t *hold_wal(size_t size);
/* Lower `lastRemovedSegNo` below a restored segment. A walsender refuses to read it otherwise (CheckXLogRemoved). */
void unremove_segment(uint64_t *last_removed, uint64_t number);
#pragma GCC visibility pop
#endif
