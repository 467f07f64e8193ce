/* The fast path's log source for MySQL (fastpath/source.h): the C counterpart of mysql/log/gate.py and binlog_tail.py.

   A request from mysqld reports the size of the binlog. The complete transactions up to there become log records, and
   the reply is sent once they are durable. Invariant: any other request changes no state here, and is left to Python.
   That covers a new file, a large commit group, an event outside a transaction, and a GTID that is out of sequence. */
#define _GNU_SOURCE
#include <unistd.h>

#include "frame.h"
#include "source.h"

/* Offsets in a GTID event; see mysql/formats/binlog.py */
enum { EVENT_TYPE = 4, GTID_FLAGS = 19, GTID_SERVER = 20, GTID_NUMBER = 36, GTID_LENGTH = 68 };
enum { TIME_BYTES = 7, HAS_ORIGINAL = 0x80, MAY_HAVE_STATEMENTS = 1 };

static_assert(GTID_BYTES <= BINLOG_LAST, "Python can parse the last GTID");

static uint64_t little(const uint8_t *p, size_t size) {
  uint64_t value = 0;
  memcpy(&value, p, size);
  return le64toh(value);
}

/* Return the size of a transaction from its GTID event. At least GTID_BYTES of the event must be readable. */
static uint64_t measure(const uint8_t *event) {
  const uint8_t *packed = event + GTID_LENGTH + (event[GTID_LENGTH - 1] & HAS_ORIGINAL ? TIME_BYTES : 0);
  return *packed < 0xFC ? *packed : little(packed + 1, *packed == 0xFC ? 2 : *packed == 0xFD ? 3 : 8);
}

/* The `Framer` of mysql/formats/records.py. */
typedef struct {
  uint8_t *out;
  uint64_t end, left;
} framer;

static void enter_page(framer *f, uint64_t left) {
  if (f->end % RECORDS_PAGE) return;
  uint64_t head = htole64((uint64_t)RECORDS_PAGE_MARK << 56 | left);
  memcpy(f->out, &head, sizeof head);
  f->out += sizeof head, f->end += sizeof head;
}

static void add(framer *f, const void *given, size_t size) {
  for (const uint8_t *data = given; size;) {
    enter_page(f, f->left);
    size_t capacity = RECORDS_PAGE - f->end % RECORDS_PAGE, part = size < capacity ? size : capacity;
    memcpy(f->out, data, part);
    f->out += part, f->end += part, f->left -= part, data += part, size -= part;
  }
}

static void add_transaction(framer *f, const uint8_t *events, uint64_t size) {
  uint64_t head = htole64((uint64_t)RECORDS_TRANSACTION << 56 | size);
  enter_page(f, 0);
  f->left = sizeof head + size;
  add(f, &head, sizeof head);
  add(f, events, size);
}

/* Frame the complete transactions in `events`, and advance `binlog` past them. Return 0 if Python must handle them. */
static int frame_all(binlog_place *binlog, framer *f, const uint8_t *events, size_t size) {
  for (size_t left = size; left;) {
    if (left < GTID_BYTES || events[EVENT_TYPE] != GTID_EVENT) return 0;
    uint64_t length = measure(events), number = little(events + GTID_NUMBER, 8);
    if (length > left) break; /* it belongs to the next group of commits */
    if (length < GTID_BYTES || number != binlog->number + 1 || memcmp(events + GTID_SERVER, binlog->server, 16)) return 0;
    add_transaction(f, events, length);
    memcpy(binlog->last, events, GTID_BYTES);
    binlog->number = number, binlog->offset += length, binlog->statements += events[GTID_FLAGS] & MAY_HAVE_STATEMENTS;
    events += length, left -= length;
  }
  return 1;
}

static source_message take(leader_state *at, const uint8_t *data, size_t have, uint8_t *log, size_t capacity) {
  struct {
    uint64_t file, size;
  } request;
  if (have < sizeof request) return (source_message){.kind = MESSAGE_PARTIAL};
  memcpy(&request, data, sizeof request);
  binlog_place binlog = at->binlog;
  uint64_t size = request.size - binlog.offset;
  /* The events are read into the end of the output buffer. Their records are less than twice as long. */
  if (request.file != binlog.file || size > BINLOG_STEP || 3 * size > capacity) return (source_message){.kind = MESSAGE_OTHER};
  uint8_t *events = log + capacity - size;
  framer f = {.out = log, .end = at->end};
  if (pread(binlog.fd, events, size, (off_t)binlog.offset) != (ssize_t)size || !frame_all(&binlog, &f, events, size))
    return (source_message){.kind = MESSAGE_OTHER};
  binlog.synced = request.size, at->binlog = binlog;
  return (source_message){.kind = MESSAGE_TAKEN, .size = sizeof request, .reply_wanted = 1, .length = f.end - at->end};
}

static int owes(const leader_state *at) { return at->reply_wanted && at->durable >= at->end; }

static size_t render_report(uint8_t report[SOURCE_REPORT], uint64_t durable) {
  (void)durable;
  report[0] = 1;
  return 1;
}

const log_source source_mysql = {take, owes, render_report};
