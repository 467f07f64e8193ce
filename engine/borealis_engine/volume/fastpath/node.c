/* The fast path of an append through a storage node: from the socket to the disk and back, as in storage.server.shell.

   Python lends the node with terms (core.member.node_fastpath says when) and takes it back before it touches it. From
   then on no append takes the fast path, `node_progress` says what was done there, and Python finishes the append that
   is being written just then. Invariants: an append is taken only if it continues the log on the connection of the
   terms; it is acked only after it was written through, and not here once the node was taken back. */
#define _GNU_SOURCE
#include <assert.h>
#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>
#include <zstd.h>

#include "fastpath.h"
#include "frame.h"
#include "timing.h"

#define GROUP_BYTES (1 << 20) /* a group takes no more appends from here on */
#define BULK_BYTES (64 << 10) /* if one read returns this much, more may wait in the socket and can share the sync */
#define BUFFER (GROUP_BYTES + JOURNAL_PIECE + 2 * 65536)

/* Appends on their way to the disk: frames of the journal, in the node's buffer. */
typedef struct {
  uint64_t lsn, size;         /* of the log */
  uint64_t durable, beat;     /* that came with the last append */
  uint64_t offset, file_end;  /* in the journal's file */
  uint64_t batch, appends;
  double heard_at;
} group;

struct node {
  pthread_mutex_t lock;
  int lent;
  int is_held;                /* from `node_take_back` to `node_lend`: a thread of Python has the node's lock */
  pthread_cond_t released;
  ZSTD_DCtx *decompressor;    /* made for the first compressed append */
  enum { IDLE, WRITING, UNFINISHED } write; /* of `group`; UNFINISHED: the node was taken back meanwhile */
  group group;
  node_terms at;              /* the terms, moved on with each group */
  node_progress done;         /* since the node was taken back last */
  uint64_t last_point;        /* LSN of the latest position recorded in `done` */
  double writing_since;       /* 0 if nothing is being written */
  double bounds[NODE_BUCKETS];
  int buckets;
  uint8_t buffer[BUFFER];
};

node *node_new(const double *bounds, int count) {
  node *n = count < NODE_BUCKETS ? calloc(1, sizeof *n) : nullptr;
  if (n == nullptr) return nullptr;
  pthread_mutex_init(&n->lock, nullptr);
  pthread_cond_init(&n->released, nullptr);
  memcpy(n->bounds, bounds, (size_t)count * sizeof *bounds);
  n->buckets = count;
  return n;
}

void node_free(node *n) {
  ZSTD_freeDCtx(n->decompressor);
  pthread_cond_destroy(&n->released);
  pthread_mutex_destroy(&n->lock);
  free(n);
}

/* Without `terms`, Python releases the node's lock but keeps handling the appends itself. */
void node_lend(node *n, const node_terms *terms) {
  pthread_mutex_lock(&n->lock);
  assert(!n->lent && (!terms || n->write == IDLE)); /* Python takes it back first, and finishes what was unfinished */
  if (terms) n->at = *terms;
  n->lent = terms != nullptr;
  n->is_held = 0;
  pthread_mutex_unlock(&n->lock);
  pthread_cond_broadcast(&n->released);
}

int node_take_back(node *n, node_progress *progress) {
  pthread_mutex_lock(&n->lock);
  n->lent = 0;
  n->is_held = 1;
  int any = n->done.appends > 0 || n->done.announced || n->write == WRITING;
  if (any) {
    *progress = n->done;
    memset(&n->done, 0, sizeof n->done);
  }
  if (n->write == WRITING) {
    const group *g = &n->group;
    n->write = UNFINISHED;
    progress->unfinished = 1;
    progress->unfinished_conn = n->at.conn;
    progress->unfinished_epoch = n->at.epoch;
    progress->unfinished_stream = n->at.stream;
    progress->unfinished_lsn = g->lsn;
    progress->unfinished_size = g->size;
    progress->unfinished_durable = g->durable;
    progress->unfinished_beat = g->beat;
    progress->unfinished_offset = g->offset;
    progress->unfinished_file_end = g->file_end;
    progress->unfinished_batch = g->batch;
    progress->unfinished_heard_at = g->heard_at;
    progress->unfinished_began_at = n->writing_since;
  }
  pthread_mutex_unlock(&n->lock);
  return any;
}

double node_syncing_since(node *n) {
  double since;
  __atomic_load(&n->writing_since, &since, __ATOMIC_RELAXED);
  return since;
}

/* The time of storage.server.clock at `now`. */
static double clock_of(const node_terms *at, double now) {
  double passed = now - at->clock_read;
  return at->clock_base + (passed < at->clock_most ? passed : at->clock_most);
}

/* Size of the frame at `data` if it begins like an append that fits the terms; 0 if not, or too little is there. */
static size_t append_size(const node_terms *at, const uint8_t *data, size_t have) {
  size_t size = frame_size(data, have, APPEND);
  if (size == 0) size = frame_size(data, have, COMPRESSED_APPEND);
  if (size <= APPEND_HEAD || size > APPEND_HEAD + JOURNAL_PIECE) return 0;
  int ours = be32(data + FRAME_GENERATION) == at->generation && memcmp(data + FRAME_RECIPIENT, at->member, 16) == 0;
  return ours ? size : 0;
}

/* Put the log of an append at `log`, where JOURNAL_PIECE bytes fit. Return its size; 0 if it is left to Python. */
static size_t unpack(node *n, uint8_t *log, const uint8_t *frame, size_t frame_size) {
  const uint8_t *data = frame + APPEND_HEAD;
  size_t size = frame_size - APPEND_HEAD;
  if (frame[FRAME_TYPE] == APPEND) {
    memcpy(log, data, size);
    return size;
  }
  unsigned long long length = ZSTD_getFrameContentSize(data, size);
  if (length > JOURNAL_PIECE || ZSTD_findFrameCompressedSize(data, size) != size) return 0;
  if (n->decompressor == nullptr) n->decompressor = ZSTD_createDCtx();
  return n->decompressor && ZSTD_decompressDCtx(n->decompressor, log, length, data, size) == length ? length : 0;
}

/* Add the frame to the group if it is complete, intact, and continues the log under the terms; 0 if not. */
static int add(node *n, group *g, const uint8_t *data, size_t size) {
  const node_terms *at = &n->at;
  if (!frame_is_intact(data, size)) return 0;
  uint64_t flush = g->lsn + g->size, durable = be64(data + APPEND_DURABLE);
  if (be64(data + APPEND_EPOCH) != at->epoch || be64(data + APPEND_STREAM) != at->stream) return 0;
  if (be64(data + APPEND_LSN) != flush) return 0;
  if (durable < g->durable || durable > flush) return 0;
  uint8_t *head = n->buffer + (g->file_end - g->offset);
  assert(head + JOURNAL_HEAD + JOURNAL_PIECE <= n->buffer + BUFFER);
  size_t length = unpack(n, head + JOURNAL_HEAD, data, size);
  if (length == 0 || g->file_end + JOURNAL_HEAD + length > at->file_limit) return 0;
  memcpy(head + JOURNAL_NONCE, at->nonce, sizeof at->nonce);
  uint32_t le = htole32((uint32_t)length);
  memcpy(head + JOURNAL_LENGTH, &le, 4);
  head[JOURNAL_KIND] = at->kind;
  memset(head + JOURNAL_FLAGS, 0, JOURNAL_BATCH - JOURNAL_FLAGS);
  uint64_t batch = htole64(g->batch), lsn = htole64(flush);
  memcpy(head + JOURNAL_BATCH, &batch, 8);
  memcpy(head + JOURNAL_LSN, &lsn, 8);
  g->appends++, g->size += length, g->file_end += JOURNAL_HEAD + length;
  g->durable = durable, g->beat = be64(data + APPEND_BEAT);
  tail_extend(at->tail, flush, head + JOURNAL_HEAD, length, durable < at->flush ? durable : at->flush);
  return 1;
}

/* Checksum the frames in the buffer; the last one ends the batch. */
static void seal(node *n, const group *g) {
  for (uint8_t *head = n->buffer, *end = head + (g->file_end - g->offset); head < end;) {
    uint32_t length;
    memcpy(&length, head + JOURNAL_LENGTH, 4);
    length = le32toh(length);
    assert(head + JOURNAL_HEAD + length <= end);
    if (head + JOURNAL_HEAD + length == end) head[JOURNAL_FLAGS] = JOURNAL_LAST;
    uint32_t crc = htole32(borealis_crc32c(head + JOURNAL_CRC_FROM, JOURNAL_HEAD - JOURNAL_CRC_FROM + length, 0));
    memcpy(head + JOURNAL_CRC, &crc, 4);
    head += JOURNAL_HEAD + length;
  }
}

/* Record the group's position for the index, if it is the first since `node_take_back` or far from the last one. */
static void note_point(node *n, const group *g) {
  node_progress *done = &n->done;
  if (done->points && (g->lsn - n->last_point < POINT_EVERY || done->points == NODE_POINTS)) return;
  done->point_lsns[done->points] = n->last_point = g->lsn;
  done->point_offsets[done->points++] = g->offset;
}

/* Under the lock: make a group of the appends that are there whole, to be written next; return the bytes taken. 0:
   none, and `more` says whether the rest of one may be on its way. */
static size_t gather(node *n, uint64_t conn, const uint8_t *data, size_t have, int *more) {
  group *g = &n->group;
  const node_terms *at = &n->at;
  size_t taken = 0;
  *more = 0;
  if (!n->lent || n->write != IDLE || conn != at->conn) return 0;
  *g = (group){.lsn = at->flush, .durable = at->durable, .offset = at->file_end, .file_end = at->file_end};
  g->batch = at->batch + 1;
  while (g->size < GROUP_BYTES && g->file_end - g->offset < BUFFER - JOURNAL_PIECE - JOURNAL_HEAD) {
    size_t left = have - taken, size = append_size(at, data + taken, left);
    *more = left < FRAME_CRC || size > left;
    if (size == 0 || size > left || !add(n, g, data + taken, size)) break;
    taken += size;
  }
  if (taken == 0) return 0;
  seal(n, g);
  double now = monotonic();
  g->heard_at = clock_of(at, now);
  n->write = WRITING;
  __atomic_store(&n->writing_since, &now, __ATOMIC_RELAXED);
  return taken;
}

/* Write and make durable; 0 or errno. */
static int write_through(int fd, const uint8_t *data, size_t size, uint64_t offset) {
  int through = RWF_DSYNC;
  while (size) {
    struct iovec part = {(void *)data, size};
    ssize_t done = pwritev2(fd, &part, 1, (off_t)offset, through);
    if (done < 0 && errno == EINTR) continue;
    if (done < 0 && (errno != EOPNOTSUPP || !through)) return errno;
    if (done < (ssize_t)size) through = 0; /* cut short, or the file system cannot: the rest, then one flush */
    if (done > 0) data += done, size -= (size_t)done, offset += (uint64_t)done;
  }
  return through || fdatasync(fd) == 0 ? 0 : errno;
}

/* Under the lock: the group is durable. */
static void finish(node *n, double took) {
  const group *g = &n->group;
  node_terms *at = &n->at;
  node_progress *done = &n->done;
  assert(g->lsn == at->flush && g->offset == at->file_end); /* the log and its file continue where they ended */
  assert(at->durable <= g->durable && g->durable <= g->lsn + g->size);
  done->sync_counts[bucket_of(n->bounds, n->buckets, took)]++, done->sync_seconds += took;
  note_point(n, g);
  at->flush = g->lsn + g->size, at->durable = g->durable, at->file_end = g->file_end, at->batch = g->batch;
  done->appends += g->appends, done->bytes += g->size;
  done->durable = g->durable, done->beat = g->beat, done->heard_at = g->heard_at;
  done->file_end = g->file_end, done->batch = g->batch;
  tail_extend(at->tail, 0, nullptr, 0, at->durable);
  n->write = IDLE;
}

static int acknowledge(wire *w, const node_terms *at, uint64_t beat, int wait_ms) {
  uint8_t ack[ACK_HEAD];
  frame_begin(ack, ACK, at->generation, at->member);
  put64(ack + ACK_EPOCH, at->epoch);
  put64(ack + ACK_FLUSH, at->flush);
  put64(ack + ACK_BEAT, beat);
  ack[ACK_FEEDING] = at->feeding;
  frame_seal(ack, sizeof ack, nullptr, 0);
  return wire_send(w, ack, sizeof ack, nullptr, 0, MSG_DONTWAIT, wait_ms);
}

/* Write the group, and ack it unless the node was taken back meanwhile: 0 to continue, or what node_serve returns. */
static int write_group(node *n, wire *w, int wait_ms, int *error) {
  double began = n->writing_since, none = 0;
  *error = write_through(n->at.fd, n->buffer, n->group.file_end - n->group.offset, n->group.offset);
  pthread_mutex_lock(&n->lock);
  __atomic_store(&n->writing_since, &none, __ATOMIC_RELAXED);
  if (n->write == UNFINISHED || *error) {
    n->lent = 0;
    if (n->write == UNFINISHED) n->write = IDLE; /* else it stays, for Python to find when it takes the node back */
    pthread_mutex_unlock(&n->lock);
    return NODE_WRITTEN;
  }
  finish(n, monotonic() - began);
  node_terms at = n->at;
  uint64_t beat = n->group.beat;
  pthread_mutex_unlock(&n->lock);
  int sent = acknowledge(w, &at, beat, wait_ms);
  return sent == 1 ? 0 : sent;
}

/* Handle an empty append: record its durable LSN, and ack it if it is a heartbeat. Return 0 for any other message, else
   1. `sent` gets the result of `wire_send`. The heartbeat is recorded before its ack is sent, because the leader's
   lease depends on the ack. */
static int take_announcement(node *n, wire *w, uint64_t conn, const uint8_t *data, size_t have, int wait_ms, int *sent) {
  pthread_mutex_lock(&n->lock);
  uint64_t durable = n->lent && n->write == IDLE && conn == n->at.conn ? tail_announced(&n->at, data, have) : 0;
  uint64_t beat = durable ? be64(data + APPEND_BEAT) : 0;
  if (durable) {
    n->done.announced = n->at.durable = durable;
    if (beat) n->done.heartbeat_at = clock_of(&n->at, monotonic());
    tail_extend(n->at.tail, 0, nullptr, 0, durable);
    wire_take(w, APPEND_HEAD);
  }
  node_terms at = n->at;
  pthread_mutex_unlock(&n->lock);
  *sent = beat ? acknowledge(w, &at, beat, wait_ms) : 1;
  return durable != 0;
}

int node_serve(node *n, wire *w, uint64_t conn, int aligned, int wait_ms, int *error) {
  *error = 0;
  for (;;) {
    size_t have;
    int more = aligned;
    const uint8_t *data = wire_bytes(w, &have);
    if (have && aligned) {
      pthread_mutex_lock(&n->lock);
      /* Python would wait as long */
      while (n->is_held && conn == n->at.conn) pthread_cond_wait(&n->released, &n->lock);
      size_t taken = gather(n, conn, data, have, &more);
      pthread_mutex_unlock(&n->lock);
      if (taken) {
        wire_take(w, taken);
        int done = write_group(n, w, wait_ms, error);
        if (done) return done;
        continue;
      }
      int sent;
      if (take_announcement(n, w, conn, data, have, wait_ms, &sent)) {
        if (sent != 1) return sent;
        continue;
      }
    }
    if (have && !more) return NODE_BYTES;
    int got = wire_receive(w);
    wire_bytes(w, &have);
    if (got == 1 && aligned && have >= BULK_BYTES) got = wire_gather(w, GROUP_BYTES);
    if (got != 1) return got;
  }
}
