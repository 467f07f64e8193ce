/* What the other rules need of those for replication slots (slots.c). */
#ifndef BOREALIS_SLOTS_H
#define BOREALIS_SLOTS_H
#include "preload.h"

#pragma GCC visibility push(hidden)
int decodes_slot(void);                     /* whether this process decodes WAL, on a server that has the stored slots */
void note_segment_present(uint64_t number); /* lets a walsender read a segment that a checkpoint had removed */
#pragma GCC visibility pop
#endif
