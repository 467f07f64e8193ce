/* Walks over WAL for postgres/search/scan.py. postgres/formats/records.py describes the records. */
#include "walker.h"

enum { XID_AT = 4, INFO_AT = 16, RMGR_AT = 17, OPERATION = 0x70, LENGTH_BYTES = 4 };
enum { RM_XACT = 1, RM_DATABASE = 4, RM_RELMAP = 7, RM_STANDBY = 8, RM_HEAP2 = 9, RM_HEAP = 10 };
enum { INSERT = 0x00, DELETE = 0x10, UPDATE = 0x20, HOT_UPDATE = 0x40, MULTI_INSERT = 0x50, INPLACE = 0x70 };
enum { COMMIT = 0x00, ABORT = 0x20, ABORT_PREPARED = 0x40, HAS_INFO = 0x80, HAS_DATABASE = 1, HAS_CHILDREN = 2 };
enum { PAGE_IMAGE = 0xB0, EXCLUSIVE_LOCK = 0x00, IS_SPECULATIVE = 0x08, IS_PARTITION_MOVE = 0x10 };
enum { TOP_XID = 252, ORIGIN = 253, LONG_DATA = 254, SHORT_DATA = 255 };
enum { HAS_IMAGE = 0x10, SAME_FILE = 0x80, HAS_HOLE = 0x01, COMPRESSED = 0x1C, LONGEST_HEADER = 27 };

typedef struct {
  uint64_t key; /* database and file of the first block; 0 without one */
  uint32_t block;
  const uint8_t *main;
  uint64_t main_size;
} decoded;

/* DecodeXLogRecord of xlogreader.c. Return 0 unless the sizes add up. */
static int decode(const uint8_t *record, uint64_t size, decoded *d) {
  if (size > WALK_KEPT - LONGEST_HEADER) return 0; /* so no header lies outside the buffer */
  uint64_t at = WAL_RECORD_HEADER, payload = 0;
  *d = (decoded){0};
  while (at + payload < size) {
    uint8_t id = record[at];
    if (id >= LONG_DATA) {
      d->main_size = id == SHORT_DATA ? record[at + 1] : number_at(record + at + 1, 4);
      payload += d->main_size;
      at += id == SHORT_DATA ? 2 : 5;
      break;
    }
    if (id >= TOP_XID) {
      at += id == ORIGIN ? 3 : 5;
      continue;
    }
    uint8_t flags = record[at + 1];
    payload += number_at(record + at + 2, 2);
    at += 4;
    if (flags & HAS_IMAGE) {
      payload += number_at(record + at, 2);
      at += record[at + 4] & HAS_HOLE && record[at + 4] & COMPRESSED ? 7 : 5;
    }
    if (!d->key) {
      d->key = number_at(record + at + 4, 4) << 32 | number_at(record + at + 8, 4);
      d->block = number_at(record + at + 12, 4);
    }
    at += flags & SAME_FILE ? 4 : 16;
  }
  if (at + payload != size) return 0;
  d->main = record + size - d->main_size;
  return 1;
}

/* The position before the present record: its start, or the start of its page if it is the first one there. */
static uint64_t find_position(const walk_state *s) {
  uint64_t page = s->start - s->start % WAL_PAGE;
  return s->start - page == (page % s->segment ? WAL_SHORT_HEADER : WAL_LONG_HEADER) ? page : s->start;
}

static int end_transaction(walker *w, uint32_t xid, uint8_t info) {
  decoded d;
  uint8_t operation = info & OPERATION;
  if (operation > ABORT_PREPARED) return WALK_DONE;
  if (operation != COMMIT && operation != ABORT) return WALK_RECORD;
  if ((int32_t)(xid - w->state->horizon) < 0 || !decode(w->record, w->state->size, &d)) return WALK_RECORD;
  uint64_t at = info & HAS_INFO ? 12 : 8, count = 0;
  if (at > d.main_size) return WALK_MALFORMED;
  uint32_t parts = info & HAS_INFO ? number_at(d.main + 8, 4) : 0;
  if (parts & HAS_DATABASE) at += 8;
  if (parts & HAS_CHILDREN) {
    count = number_at(d.main + at, 4);
    at += 4;
  }
  if (at + count * sizeof xid > d.main_size) return WALK_MALFORMED;
  w->state->committed_us = number_at(d.main, 8);
  return walker_end(w, xid, d.main + at, count, operation == COMMIT, find_position(w->state));
}

static int change_file(walker *w, uint32_t xid, uint8_t operation) {
  decoded d;
  known_table *known = decode(w->record, w->state->size, &d) ? walker_find(w, d.key) : nullptr;
  if (!known || known->table->mode == WALK_FORWARD) return walker_forward(w, xid);
  if (known->table->mode == WALK_IGNORE || operation == INPLACE) return WALK_DONE;
  if (operation == PAGE_IMAGE) return d.block < WALK_COPIED ? walker_forward(w, xid) : WALK_DONE;
  walk_tally rows = {.key = d.key};
  if (operation == INSERT) {
    rows.added = 1;
  } else if (operation == MULTI_INSERT) {
    rows.added = number_at(d.main + 2, 2);
  } else if (operation == DELETE) {
    rows.added = -1;
    rows.updated = !!(d.main[7] & IS_PARTITION_MOVE);
    rows.deleted = !(d.main[7] & (IS_PARTITION_MOVE | IS_SPECULATIVE));
  } else {
    rows.updated = 1;
  }
  return walker_count(w, xid, rows);
}

static int visit(walker *w) {
  uint32_t xid = number_at(w->record + XID_AT, 4);
  uint8_t info = w->record[INFO_AT] & WAL_INFO_MASK, operation = info & OPERATION;
  uint64_t segment = w->state->segment;
  switch (w->record[RMGR_AT]) {
  case RM_HEAP:
    if (operation > UPDATE && operation != HOT_UPDATE && operation != INPLACE) return WALK_DONE;
    return change_file(w, xid, operation);
  case RM_HEAP2:
    return operation == MULTI_INSERT ? change_file(w, xid, operation) : WALK_DONE;
  case RM_XACT:
    return end_transaction(w, xid, info);
  case WAL_RM_XLOG:
    if (info == WAL_XLOG_SWITCH) w->resume = (w->resume + segment - 1) / segment * segment;
    return info == PAGE_IMAGE ? change_file(w, xid, info) : WALK_DONE;
  case RM_STANDBY:
    return info == EXCLUSIVE_LOCK ? walker_forward(w, xid) : WALK_DONE;
  case RM_DATABASE:
  case RM_RELMAP:
    return walker_forward(w, xid);
  default:
    return WALK_DONE;
  }
}

int walk_wal(walker *w, const char *data, uint64_t start, uint64_t end) {
  walk_state *s = w->state;
  while (s->at < end) {
    if (s->at < w->resume) {
      s->at = lesser(w->resume, end);
      continue;
    }
    if (s->at % WAL_PAGE == 0) {
      w->resume = s->at + (s->at % s->segment ? WAL_SHORT_HEADER : WAL_LONG_HEADER);
      continue;
    }
    if (!w->got) s->start = s->at;
    uint64_t length = w->got < LENGTH_BYTES ? WAL_RECORD_HEADER : number_at(w->record, LENGTH_BYTES);
    uint64_t size = lesser(length - w->got, lesser(end - s->at, WAL_PAGE - s->at % WAL_PAGE));
    walker_keep(w, data + (s->at - start), size);
    s->at += size;
    if (w->got < LENGTH_BYTES) continue;
    length = number_at(w->record, LENGTH_BYTES);
    if (length < WAL_RECORD_HEADER) return WALK_MALFORMED;
    if (w->got < length) continue;
    s->size = lesser(length, WALK_KEPT);
    w->got = 0;
    w->resume = (s->at + 7) / 8 * 8;
    int outcome = visit(w);
    if (outcome != WALK_DONE) return outcome;
  }
  return WALK_DONE;
}
