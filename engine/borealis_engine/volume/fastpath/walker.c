/* Counts the changed rows of open transactions, and ends the transactions that Python need not see. */
#include "walker.h"

#include <stdlib.h>

walker *walker_new(walk_state *state) {
  walker *w = calloc(1, sizeof *w);
  if (!w) return nullptr;
  w->state = state;
  state->record = w->record = malloc(WALK_KEPT); /* only the pages that a record reaches take memory */
  if (w->record) return w;
  free(w);
  return nullptr;
}

void walker_free(walker *w) {
  walk_tally rows;
  for (int i = 0; i < WALKER_BUCKETS; i++) {
    while (w->tables[i]) walker_forget(w, w->tables[i]->key);
    while (w->tallies[i]) walker_take(w, w->tallies[i]->xid, &rows);
  }
  free(w->record);
  free(w);
}

static known_table **link_of(walker *w, uint64_t key) {
  known_table **link = &w->tables[key * 0x9E3779B97F4A7C15u >> (64 - WALKER_BITS)];
  while (*link && (*link)->key != key) link = &(*link)->next;
  return link;
}

known_table *walker_find(walker *w, uint64_t key) { return *link_of(w, key); }

void walker_forget(walker *w, uint64_t key) {
  known_table **link = link_of(w, key), *known = *link;
  if (known) *link = known->next;
  free(known);
}

int walker_add(walker *w, uint64_t key, walk_table *table, const char *columns, uint32_t count) {
  walker_forget(w, key);
  known_table *known = malloc(sizeof *known + count);
  if (!known) return 0;
  *known = (known_table){.key = key, .table = table, .column_count = count};
  memcpy(known->columns, columns, count);
  *link_of(w, key) = known;
  return 1;
}

void walker_keep(walker *w, const char *bytes, uint64_t size) {
  if (w->got < WALK_KEPT) memcpy(w->record + w->got, bytes, lesser(size, WALK_KEPT - w->got));
  w->got += size;
}

int walker_count(walker *w, uint32_t xid, walk_tally rows) {
  open_tally **first = &w->tallies[xid % WALKER_BUCKETS], *tally = *first;
  while (tally && (tally->xid != xid || tally->rows.key != rows.key)) tally = tally->next;
  if (tally) {
    tally->rows.added += rows.added;
    tally->rows.deleted += rows.deleted;
    tally->rows.updated += rows.updated;
    return WALK_DONE;
  }
  if (!(tally = malloc(sizeof *tally))) return WALK_NO_MEMORY;
  *tally = (open_tally){.next = *first, .xid = xid, .rows = rows};
  *first = tally;
  return WALK_DONE;
}

int walker_forward(walker *w, uint32_t xid) {
  return xid && walker_count(w, xid, (walk_tally){0}) == WALK_NO_MEMORY ? WALK_NO_MEMORY : WALK_RECORD;
}

int walker_take(walker *w, uint32_t xid, walk_tally *rows) {
  open_tally **link = &w->tallies[xid % WALKER_BUCKETS];
  while (*link && (*link)->xid != xid) link = &(*link)->next;
  open_tally *tally = *link;
  if (!tally) return 0;
  *rows = tally->rows;
  *link = tally->next;
  free(tally);
  return 1;
}

/* True at least whenever `is_notable` of sql_engine/search.py is. */
static int may_be_share(const walk_table *table) {
  if (table->is_measured && table->rows == 1) return 0;
  return table->changed >= WALK_FEW && table->changed * WALK_SHARE >= table->rows;
}

static int continues_series(const walker *w, const walk_table *table) {
  return table->series_us && w->state->committed_us - table->series_us <= WALK_PAUSE_US;
}

static void extend_series(const walker *w, walk_table *table, uint64_t position, int64_t deleted) {
  table->series_transactions += table->series_at != position; /* each subtransaction has its own tally */
  table->series_at = position;
  table->series_us = w->state->committed_us;
  table->series_deleted += deleted;
}

/* Add the tallies of one ID to `changed` of their tables, or subtract them. Return whether Python needs the end. */
static int weigh(walker *w, uint32_t xid, int sign, int64_t *total) {
  int is_needed = 0;
  for (open_tally *tally = w->tallies[xid % WALKER_BUCKETS]; tally; tally = tally->next) {
    if (tally->xid != xid) continue;
    is_needed |= !tally->rows.key || !w->state->many;
    int64_t changed = sign * (tally->rows.deleted + tally->rows.updated);
    known_table *known = changed ? walker_find(w, tally->rows.key) : nullptr;
    if (!known) continue;
    known->table->changed += changed;
    *total += changed;
    is_needed |= *total >= w->state->many || (w->state->wants_shares && may_be_share(known->table));
    is_needed |= *total >= WALK_BATCH || (tally->rows.deleted && !continues_series(w, known->table));
  }
  return is_needed;
}

static uint32_t member(uint32_t xid, const uint8_t *children, uint64_t index) {
  return index ? number_at(children + (index - 1) * sizeof xid, sizeof xid) : xid;
}

int walker_end(walker *w, uint32_t xid, const uint8_t *children, uint32_t count, int is_commit, uint64_t position) {
  int64_t total = 0;
  int is_needed = 0;
  for (uint64_t i = 0; i <= count; i++) is_needed |= weigh(w, member(xid, children, i), 1, &total);
  for (uint64_t i = 0; i <= count; i++) weigh(w, member(xid, children, i), -1, &total);
  if (is_needed) return WALK_RECORD;
  walk_tally rows;
  for (uint64_t i = 0; i <= count; i++)
    while (walker_take(w, member(xid, children, i), &rows)) {
      known_table *known = is_commit && (rows.added || rows.deleted) ? walker_find(w, rows.key) : nullptr;
      if (known) known->table->rows += rows.added;
      if (known && rows.deleted) extend_series(w, known->table, position, rows.deleted);
    }
  return WALK_DONE;
}
