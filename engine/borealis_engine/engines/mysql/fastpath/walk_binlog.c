/* Scans MySQL's log for mysql/search/scan.py. See mysql/formats for the format of records and events. */
#include "walker.h"

enum { HEAD = 8, EVENT_HEAD = 19, TYPE_AT = 4, SIZE_AT = 9, CHECKSUM = 4, TIME_AT = 61 };
enum { QUERY = 2, XID = 16, TABLE_MAP = 19, INSERT = 30, UPDATE = 31, DELETE = 32 };
enum { TABLE_ID = 6, BODY_AT = EVENT_HEAD + TABLE_ID + 2 };

static known_table *find_mapped(walker *w) {
  uint64_t id = number_at(w->record + EVENT_HEAD, TABLE_ID);
  for (int i = 0; i < w->map_count; i++)
    if (w->maps[i].id == id) return walker_find(w, w->maps[i].key);
  return nullptr;
}

/* Table IDs change, and the next writer reuses them. A table's key is therefore a hash (FNV-1a) of its map event. */
static int map_table(walker *w, uint64_t end) {
  if (find_mapped(w)) return WALK_DONE;
  uint64_t key = 0xCBF29CE484222325u;
  for (uint64_t at = BODY_AT; at < end; at++) key = (key ^ w->record[at]) * 0x100000001B3u;
  w->state->key = key;
  if (w->map_count == WALKER_MAPS) return walker_forward(w, WALK_BINLOG_XID);
  w->maps[w->map_count].id = number_at(w->record + EVENT_HEAD, TABLE_ID);
  w->maps[w->map_count++].key = key;
  return walker_find(w, key) ? WALK_DONE : walker_forward(w, WALK_BINLOG_XID);
}

static int has_bit(const uint8_t *bits, uint32_t number) { return bits[number / 8] >> number % 8 & 1; }

/* Return the end of the row image that begins at `at`, or an offset beyond `end` if the image is malformed. */
static uint64_t skip_image(const known_table *known, const uint8_t *present, const uint8_t *event, uint64_t at,
                           uint64_t end) {
  uint32_t count = 0;
  for (uint32_t i = 0; i < known->column_count; i++) count += has_bit(present, i);
  if (!count || at > end) return end + 1;
  const uint8_t *nulls = event + at;
  at += (count + 7) / 8;
  for (uint32_t i = 0, number = 0; i < known->column_count && at <= end; i++) {
    if (!has_bit(present, i) || has_bit(nulls, number++)) continue;
    uint8_t size = known->columns[i] & ~WALK_PREFIX;
    at += size + (known->columns[i] & WALK_PREFIX ? number_at(event + at, lesser(size, CHECKSUM)) : 0);
  }
  return at;
}

static int count_rows(walker *w, uint8_t type, uint64_t end) {
  const known_table *known = find_mapped(w);
  if (!known) return walker_forward(w, WALK_BINLOG_XID);
  uint64_t bitmap = (known->column_count + 7) / 8;
  uint64_t first = BODY_AT + number_at(w->record + BODY_AT, 2) + (known->column_count < 251 ? 1 : 3);
  uint64_t at = first + (type == UPDATE ? 2 : 1) * bitmap;
  int64_t count = 0;
  for (; at < end; count++) {
    at = skip_image(known, w->record + first, w->record, at, end);
    if (type == UPDATE) at = skip_image(known, w->record + first + bitmap, w->record, at, end);
  }
  if (w->state->size == WALK_KEPT) count = 1; /* an event of this length always holds a single row */
  else if (at != end) return WALK_MALFORMED;
  walk_tally rows = {.key = known->key};
  if (type == UPDATE) rows.updated = count;
  else rows.added = type == INSERT ? count : -count;
  if (type == DELETE) rows.deleted = count;
  return walker_count(w, WALK_BINLOG_XID, rows);
}

static int visit(walker *w) {
  static const char begin[] = {0, 'B', 'E', 'G', 'I', 'N'};
  walk_state *s = w->state;
  uint8_t type = w->record[TYPE_AT];
  uint64_t end = s->size - CHECKSUM;
  if (s->is_last && (type != XID || w->has_savepoint)) return WALK_RECORD;
  if (s->is_last) return walker_end(w, WALK_BINLOG_XID, nullptr, 0, 1, s->start);
  switch (type) {
  case GTID_EVENT:
    memcpy(s->gtid, w->record, lesser(s->size, WALK_GTID));
    s->committed_us = number_at(s->gtid + TIME_AT, 7) & ~(1ull << 55);
    w->map_count = w->has_savepoint = 0;
    return WALK_DONE;
  case QUERY:
    if (!memcmp(w->record + end - sizeof begin, begin, sizeof begin)) return WALK_DONE;
    w->has_savepoint = 1;
    return WALK_RECORD;
  case TABLE_MAP:
    return map_table(w, end);
  case INSERT:
  case UPDATE:
  case DELETE:
    return count_rows(w, type, end);
  default:
    return WALK_DONE;
  }
}

/* Consume at most `size` bytes of a transaction, stopping at the end of the current event. */
static int read_event(walker *w, const char *bytes, uint64_t size) {
  uint64_t length = w->got < EVENT_HEAD ? EVENT_HEAD : number_at(w->record + SIZE_AT, 4);
  size = lesser(size, length - w->got);
  walker_keep(w, bytes, size);
  w->state->at += size;
  w->body_left -= size;
  if (w->got >= EVENT_HEAD) length = number_at(w->record + SIZE_AT, 4);
  if (length < EVENT_HEAD || length - w->got > w->body_left) return WALK_MALFORMED;
  if (w->got < length) return WALK_DONE;
  w->got = 0;
  w->state->size = lesser(length, WALK_KEPT);
  w->state->is_last = !w->body_left;
  return visit(w);
}

static int read_head(walker *w, const char *bytes, uint64_t size) {
  if (!w->head_got) w->state->start = w->state->at - (w->state->at % RECORDS_PAGE == HEAD ? HEAD : 0);
  size = lesser(size, HEAD - w->head_got);
  memcpy(w->head + w->head_got, bytes, size);
  w->state->at += size;
  w->head_got = (w->head_got + size) % HEAD;
  if (w->head_got) return WALK_DONE;
  w->body_left = number_at(w->head, HEAD - 1);
  return w->body_left && w->head[HEAD - 1] ? WALK_DONE : WALK_MALFORMED;
}

int walk_binlog(walker *w, const char *data, uint64_t start, uint64_t end) {
  walk_state *s = w->state;
  int outcome = WALK_DONE;
  while (s->at < end && outcome == WALK_DONE) {
    uint64_t in_page = s->at % RECORDS_PAGE, size = lesser(end - s->at, RECORDS_PAGE - in_page);
    if (in_page < HEAD) {
      s->at += lesser(size, HEAD - in_page);
    } else if (!w->body_left) {
      outcome = read_head(w, data + (s->at - start), size);
    } else if (w->head[HEAD - 1] == RECORDS_TRANSACTION) {
      outcome = read_event(w, data + (s->at - start), lesser(size, w->body_left));
    } else {
      s->at += lesser(size, w->body_left);
      w->body_left -= lesser(size, w->body_left);
    }
  }
  return outcome;
}
