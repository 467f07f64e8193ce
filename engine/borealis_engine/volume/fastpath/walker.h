/* What the walks over WAL and binlog share. fastpath/walker.py has the contract. */
#ifndef BOREALIS_WALKER_H
#define BOREALIS_WALKER_H

#include <string.h>

#include "fastpath.h"

enum { WALKER_BITS = 16, WALKER_BUCKETS = 1 << WALKER_BITS, WALKER_MAPS = 256 };

typedef struct known_table {
  struct known_table *next;
  uint64_t key;
  walk_table *table;
  uint32_t column_count;
  uint8_t columns[]; /* binlog: the size of each value, or that of its length with WALK_PREFIX */
} known_table;

typedef struct open_tally {
  struct open_tally *next;
  uint32_t xid;
  walk_tally rows; /* key 0: Python has seen a record of the transaction, and needs its end */
} open_tally;

struct walker {
  walk_state *state;
  uint8_t *record; /* WALK_KEPT bytes */
  uint64_t got;    /* bytes of the present record so far */
  uint64_t resume; /* WAL: the bytes below are padding */
  /* binlog: the volume's record around the events, and the table maps of its transaction */
  uint8_t head[8];
  uint64_t head_got, body_left;
  struct {
    uint64_t id, key;
  } maps[WALKER_MAPS];
  int map_count;
  int has_savepoint; /* Python has taken the tallies so far */
  known_table *tables[WALKER_BUCKETS];
  open_tally *tallies[WALKER_BUCKETS];
};

#pragma GCC visibility push(hidden)
known_table *walker_find(walker *w, uint64_t key);
void walker_keep(walker *w, const char *bytes, uint64_t size); /* append to the present record */
/* These return WALK_... `children` are the IDs of subtransactions, which need not be aligned. */
int walker_count(walker *w, uint32_t xid, walk_tally rows);
int walker_forward(walker *w, uint32_t xid);
int walker_end(walker *w, uint32_t xid, const uint8_t *children, uint32_t count, int is_commit, uint64_t position);
#pragma GCC visibility pop

static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "WAL and binlog have the same byte order");

static inline uint64_t number_at(const uint8_t *p, size_t size) {
  uint64_t value = 0;
  memcpy(&value, p, size);
  return value;
}

static inline uint64_t lesser(uint64_t a, uint64_t b) { return a < b ? a : b; }

#endif
