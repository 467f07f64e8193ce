/* PostgreSQL's walsender as the source of the fast path (fastpath/source.h).

   These are the three messages of streaming replication that a commit needs, each inside a CopyData ('d'): XLogData
   ('w'), a keepalive ('k') and a standby status update ('r'). postgres/formats/pgwire.py has all of the protocol. */
#include <time.h>

#include "frame.h"
#include "source.h"

static_assert(STATUS_SIZE <= SOURCE_REPORT, "a status update fits into a report");

static source_message take(leader_state *at, const uint8_t *data, size_t have, uint8_t *log, size_t capacity) {
  if (have < 5) return (source_message){.kind = MESSAGE_PARTIAL};
  size_t size = (size_t)be32(data + 1) + 1;
  if (data[0] != 'd' || size < 6 || size > SOURCE_INBOX) return (source_message){.kind = MESSAGE_OTHER};
  if (have < size) return (source_message){.kind = MESSAGE_PARTIAL};
  if (data[5] == 'k' && size == KEEPALIVE_SIZE)
    return (source_message){.kind = MESSAGE_TAKEN, .size = size, .reply_wanted = data[KEEPALIVE_SIZE - 1] != 0};
  if (data[5] != 'w' || size < XLOG_DATA_HEAD || be64(data + 6) != at->streamed || size - XLOG_DATA_HEAD > capacity)
    return (source_message){.kind = MESSAGE_OTHER};
  at->streamed += size - XLOG_DATA_HEAD;
  size_t length = at->streamed > at->end ? at->streamed - at->end : 0; /* the rest came through the mailbox */
  memcpy(log, data + size - length, length);
  return (source_message){.kind = MESSAGE_TAKEN, .size = size, .length = length};
}

static int owes(const leader_state *at) { return at->reported < source_reportable(at) || at->reply_wanted; }

static size_t render_report(uint8_t report[SOURCE_REPORT], uint64_t durable) {
  struct timespec now;
  clock_gettime(CLOCK_REALTIME, &now);
  report[0] = 'd', report[5] = 'r';
  put32(report + 1, STATUS_SIZE - 1);
  for (int i = 0; i < 3; i++) put64(report + 6 + 8 * i, durable); /* written, flushed, applied */
  put64(report + 30, (uint64_t)(now.tv_sec - POSTGRES_EPOCH_S) * 1000000u + (uint64_t)now.tv_nsec / 1000u);
  report[STATUS_SIZE - 1] = 0; /* no reply is wanted */
  return STATUS_SIZE;
}

const log_source source_postgres = {take, owes, render_report};
