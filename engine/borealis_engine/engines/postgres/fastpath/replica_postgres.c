/* PostgreSQL's walreceiver as the replica of the fast path (fastpath/replica.h).

   It is sent XLogData ('w') and answers with standby status updates ('r'), each inside a CopyData ('d'): see
   postgres/formats/walsender.py. Records are found as in postgres/formats/wal.py, but only from a known end on. */
#include <time.h>

#include "frame.h"
#include "replica.h"

static_assert(XLOG_DATA_HEAD <= REPLICA_HEAD, "the head of XLogData fits");

enum { RECORD_INFO = 16, RECORD_RMGR = 17 }; /* offsets in XLogRecord, which begins with its length */

static uint32_t host32(const uint8_t *p) { uint32_t v; memcpy(&v, p, 4); return v; }
static uint64_t host64(const uint8_t *p) { uint64_t v; memcpy(&v, p, 8); return v; }

/* Whether this is the header of the page at `lsn`, which begins with the last `remaining` bytes of a record. */
static int is_page_header(const uint8_t *header, uint64_t lsn, uint64_t remaining) {
  uint16_t info;
  memcpy(&info, header + WAL_PAGE_INFO, sizeof info);
  uint32_t continued = info & WAL_FIRST_IS_CONTRECORD ? host32(header + WAL_PAGE_REMAINING) : 0;
  return host64(header + WAL_PAGE_ADDRESS) == lsn && continued == remaining;
}

/* The end of the record that follows `start`; `start` if it is not whole, 0 if it is malformed or a segment switch. */
static uint64_t record_end(const uint8_t *log, uint64_t start, uint64_t end, uint64_t segment) {
  uint8_t head[WAL_RECORD_HEADER];
  uint64_t at = start, got = 0, length = 0;
  do {
    if (at % WAL_PAGE == 0) {
      uint64_t header = at % segment ? WAL_SHORT_HEADER : WAL_LONG_HEADER;
      if (at + header > end) return start;
      if (!is_page_header(log + (at - start), at, length - got)) return 0;
      at += header;
    }
    if (got == 0) {
      if (at + 4 > end) return start;
      if ((length = host32(log + (at - start))) < sizeof head) return 0;
    }
    uint64_t capacity = WAL_PAGE - at % WAL_PAGE, step = length - got < capacity ? length - got : capacity;
    if (at + step > end) return start;
    if (got < sizeof head) memcpy(head + got, log + (at - start), step < sizeof head - got ? step : sizeof head - got);
    at += step, got += step;
  } while (got < length);
  if (head[RECORD_RMGR] == WAL_RM_XLOG && (head[RECORD_INFO] & WAL_INFO_MASK) == WAL_XLOG_SWITCH) return 0;
  at = (at + 7) / 8 * 8;
  return at <= end ? at : start;
}

uint64_t replica_last_end(const uint8_t *log, uint64_t start, uint64_t end, uint64_t alignment) {
  for (uint64_t at = start;;) {
    uint64_t next = record_end(log + (at - start), at, end, alignment);
    if (next == at || next == 0) return next;
    at = next;
  }
}

size_t replica_render_head(uint8_t head[REPLICA_HEAD], uint64_t lsn, size_t size, uint64_t durable) {
  struct timespec now;
  clock_gettime(CLOCK_REALTIME, &now);
  head[0] = 'd', head[5] = 'w';
  put32(head + 1, (uint32_t)(XLOG_DATA_HEAD - 1 + size));
  put64(head + 6, lsn);
  put64(head + 14, durable);
  put64(head + 22, (uint64_t)(now.tv_sec - POSTGRES_EPOCH_S) * 1000000u + (uint64_t)now.tv_nsec / 1000u);
  return XLOG_DATA_HEAD;
}

replica_reply replica_parse(const uint8_t *data, size_t have) {
  if (have < 5) return (replica_reply){.kind = REPLY_PARTIAL};
  if (data[0] != 'd' || be32(data + 1) != STATUS_SIZE - 1) return (replica_reply){.kind = REPLY_OTHER};
  if (have < STATUS_SIZE) return (replica_reply){.kind = REPLY_PARTIAL};
  if (data[5] != 'r' || data[STATUS_SIZE - 1]) return (replica_reply){.kind = REPLY_OTHER}; /* it wants an answer */
  return (replica_reply){.kind = REPLY_PROGRESS, .size = STATUS_SIZE, .applied = be64(data + 22)};
}
