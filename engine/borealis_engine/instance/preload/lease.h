/* The lease of a writer, which the agent extends in shared memory (borealis_engine/service/host/shared_lease.py). */
#ifndef BOREALIS_LEASE_H
#define BOREALIS_LEASE_H
#include "preload.h"

enum refusal { NO_REFUSAL, STARTING, FORMER_WRITER };

#pragma GCC visibility push(hidden)
int lease_passed(void); /* whether this instance is a writer that may have a successor by now */
enum refusal judge_client(void); /* why a new client must be refused. It is then counted */
#pragma GCC visibility pop
#endif
