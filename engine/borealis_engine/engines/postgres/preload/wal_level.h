/* Refuses a persistent logical slot unless wal_level is logical, as PostgreSQL itself does before 19.
   See docs/design/postgresql.md#slots-on-postgresql-19. */
#ifndef BOREALIS_WAL_LEVEL_H
#define BOREALIS_WAL_LEVEL_H
#include "preload.h"

#pragma GCC visibility push(hidden)
/* `path` has the first state of a new slot. A refusal deletes that file with its folder, and raises PostgreSQL's error. */
void require_logical_level(const char *path);
#pragma GCC visibility pop
#endif
