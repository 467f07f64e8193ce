/* Back-pressure on the sessions of a writer, which the agent sets (borealis_engine/service/host/shared_pressure.py). */
#ifndef BOREALIS_PRESSURE_H
#define BOREALIS_PRESSURE_H
#include "preload.h"

enum pause {
  IN_STATEMENT,    /* the thread may hold locks of pages */
  IN_TRANSACTION,  /* before an answer; it may hold locks of rows */
  AFTER_TRANSACTION
};

#pragma GCC visibility push(hidden)
int is_throttled(void);
int is_volume_short(void);       /* whether the storage nodes refuse spilled pages, or soon will */
void charge_log(uint64_t bytes); /* count log that this thread has produced */
int owes_pause(enum pause where);
void pause_for_log(enum pause where, int (*is_interrupted)(void)); /* the function may be nullptr */
#pragma GCC visibility pop
#endif
