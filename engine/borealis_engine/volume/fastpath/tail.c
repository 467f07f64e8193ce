/* Streams log from a storage node to its readers, out of a ring buffer with the newest log.

   The thread of the leader's connection puts log in, and says how far it is readable. The thread of each reader's
   connection waits here and sends, as storage.server.bulk_reads does from the disk. Invariants: a feed gets only log
   below `readable`, and nothing once `version` has changed; nobody sends under the lock, so no reader delays an ack. */
#define _GNU_SOURCE
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "fastpath.h"
#include "frame.h"
#include "timing.h"

struct tail {
  pthread_mutex_t lock;
  pthread_cond_t change; /* of `version` or `readable` */
  uint64_t version;      /* of all that Python has to tell a feed: the history, a truncation, the end of service */
  uint64_t readable;     /* core.member.serving */
  uint64_t first, end;   /* of the log in `ring`, where a byte lies at its LSN modulo the size */
  uint8_t ring[TAIL_LOG];
};

tail *tail_new(uint64_t version) {
  tail *t = calloc(1, sizeof *t);
  if (t == nullptr) return nullptr;
  pthread_condattr_t kind;
  pthread_condattr_init(&kind);
  pthread_condattr_setclock(&kind, CLOCK_MONOTONIC);
  pthread_cond_init(&t->change, &kind);
  pthread_condattr_destroy(&kind);
  pthread_mutex_init(&t->lock, nullptr);
  t->version = version;
  return t;
}

void tail_free(tail *t) {
  pthread_cond_destroy(&t->change);
  pthread_mutex_destroy(&t->lock);
  free(t);
}

void tail_publish(tail *t, uint64_t version, uint64_t readable) {
  pthread_mutex_lock(&t->lock);
  int news = version != t->version || readable != t->readable;
  if (version != t->version) t->first = t->end = 0;
  t->version = version, t->readable = readable;
  pthread_mutex_unlock(&t->lock);
  if (news) pthread_cond_broadcast(&t->change);
}

/* How many of `size` bytes at `lsn` lie before the end of the ring. */
static size_t before_wrap(uint64_t lsn, size_t size) {
  size_t capacity = TAIL_LOG - lsn % TAIL_LOG;
  return size < capacity ? size : capacity;
}

static void keep(tail *t, uint64_t lsn, const uint8_t *data, size_t size) {
  if (size > TAIL_LOG) return;
  size_t part = before_wrap(lsn, size);
  memcpy(t->ring + lsn % TAIL_LOG, data, part);
  memcpy(t->ring, data + part, size - part);
  if (lsn != t->end) t->first = lsn; /* the log between went through Python */
  t->end = lsn + size;
  if (t->end - t->first > TAIL_LOG) t->first = t->end - TAIL_LOG;
}

void tail_extend(tail *t, uint64_t lsn, const uint8_t *data, size_t size, uint64_t readable) {
  if (t == nullptr) return;
  pthread_mutex_lock(&t->lock);
  if (size) keep(t, lsn, data, size);
  int news = readable > t->readable;
  if (news) t->readable = readable;
  pthread_mutex_unlock(&t->lock);
  if (news) pthread_cond_broadcast(&t->change);
}

uint64_t tail_announced(const node_terms *at, const uint8_t *data, size_t have) {
  if (frame_size(data, have, APPEND) != APPEND_HEAD || have < APPEND_HEAD || !frame_is_intact(data, APPEND_HEAD)) return 0;
  if (be32(data + FRAME_GENERATION) != at->generation || memcmp(data + FRAME_RECIPIENT, at->member, 16)) return 0;
  if (be64(data + APPEND_EPOCH) != at->epoch || be64(data + APPEND_STREAM) != at->stream) return 0;
  uint64_t durable = be64(data + APPEND_DURABLE);
  return at->durable <= durable && durable <= at->flush ? durable : 0;
}

/* Wait for new log, copy the next piece for the feed and count it as sent. Return its size, which is 0 after `silence`
   seconds without log; -1 if Python must take over. */
static long take_news(tail *t, tail_feed *feed, uint8_t *piece, double silence) {
  struct timespec until = to_timespec(monotonic() + silence);
  for (int is_silent = 0; t->version == feed->version && t->readable == feed->durable && t->readable <= feed->sent;) {
    if (is_silent) return 0;
    is_silent = pthread_cond_timedwait(&t->change, &t->lock, &until);
  }
  if (t->version != feed->version || t->readable <= feed->sent) return -1;
  if (feed->sent < t->first || t->readable > t->end) return -1;
  size_t size = t->readable - feed->sent < TAIL_PIECE ? t->readable - feed->sent : TAIL_PIECE;
  size_t part = before_wrap(feed->sent, size);
  memcpy(piece, t->ring + feed->sent % TAIL_LOG, part);
  memcpy(piece + part, t->ring, size - part);
  feed->sent += size;
  feed->durable = t->readable;
  return (long)size;
}

int tail_follow(tail *t, wire *w, tail_feed *feed, double silence) {
  uint8_t head[FEED_DATA] = FRAME_MAGIC, piece[TAIL_PIECE];
  head[FRAME_AT_VERSION] = FRAME_VERSION, head[FRAME_TYPE] = FEED;
  put32(head + FRAME_GENERATION, feed->generation);
  memcpy(head + FRAME_SENDER, feed->member, 16);
  for (long size = 1;;) {
    double pause = size && feed->sent >= feed->durable ? feed->pause : 0;
    struct timespec span = to_timespec(pause);
    if (pause) nanosleep(&span, nullptr);
    put64(head + FEED_LSN, feed->sent);
    pthread_mutex_lock(&t->lock);
    size = take_news(t, feed, piece, silence - pause);
    pthread_mutex_unlock(&t->lock);
    if (size < 0) return 1;
    put32(head + FRAME_SIZE, (uint32_t)(FEED_DATA - FRAME_HEAD + size));
    put64(head + FEED_DURABLE, feed->durable);
    uint32_t crc = borealis_crc32c(head + FRAME_HEAD, FEED_DATA - FRAME_HEAD, borealis_crc32c(head, FRAME_CRC, 0));
    put32(head + FRAME_CRC, borealis_crc32c(piece, (size_t)size, crc));
    int sent = wire_send(w, head, sizeof head, piece, (size_t)size, 0, -1);
    if (sent != 1) return sent;
  }
}
