/* The native library's three readers of frames, on a connection that is a buffer: for `fuzzing`.

   The bytes that have arrived lie in an allocation of exactly their size, so ASan notices a read behind them. */
#include "follower.c" /* for take_feeds, without its thread */

struct wire {
  const uint8_t *stream;
  size_t size, step;     /* of the stream, and of each piece that arrives */
  size_t taken, arrived;
  uint8_t *copy;         /* of the stream up to `arrived` */
};

int wire_receive(wire *w) {
  if (w->arrived == w->size) return WIRE_CLOSED;
  w->arrived = w->size - w->arrived < w->step ? w->size : w->arrived + w->step;
  free(w->copy);
  w->copy = memcpy(malloc(w->arrived), w->stream, w->arrived);
  return 1;
}

uint8_t *wire_bytes(wire *w, size_t *size) {
  *size = w->arrived - w->taken;
  return w->copy ? w->copy + w->taken : nullptr;
}

void wire_take(wire *w, size_t size) {
  assert(size <= w->arrived - w->taken);
  w->taken += size;
}

/* What the readers send is dropped, and each feed ends with a record. */
int wire_gather(wire *w, size_t size) { return 1; }
int wire_flush(wire *w) { return 1; }
int wire_put(wire *w, const void *head, size_t head_size, const void *data, size_t size) { return 1; }
int wire_send(wire *w, const void *head, size_t head_size, const void *data, size_t size, int flags, int ms) { return 1; }
uint64_t replica_last_end(const uint8_t *log, uint64_t start, uint64_t end, uint64_t alignment) { return end; }
size_t replica_render_head(uint8_t head[REPLICA_HEAD], uint64_t lsn, size_t size, uint64_t durable) { abort(); }
replica_reply replica_parse(const uint8_t *data, size_t have) { abort(); }

/* Each of these returns how many bytes of the stream the reader has taken. */

int read_acks(const uint8_t *stream, int size, int step, const uint8_t *member, peer_ack *acks) {
  wire w = {stream, size, step};
  for (int result; w.arrived < w.size;) acks += peer_acks(&w, member, acks, &result);
  free(w.copy);
  return w.taken;
}

int read_appends(const uint8_t *stream, int size, int step, const node_terms *terms, node_progress *progress) {
  static node *n;
  wire w = {stream, size, step};
  int error;
  if (n == nullptr) n = node_new((double[]){1}, 1);
  node_lend(n, terms);
  do node_serve(n, &w, terms->conn, 1, 0, &error);
  while (!error && wire_receive(&w) == 1);
  assert(!error);
  node_take_back(n, progress);
  free(w.copy);
  return w.taken;
}

int read_feeds(const uint8_t *stream, int size, int step, follower_state *state) {
  static follower f;
  wire w = {stream, size, step};
  uint64_t whole = state->scanned;
  f.at = *state, f.at.wire = &w, f.at.log = f.log;
  while (wire_receive(&w) == 1 && take_feeds(&f, &whole)) continue;
  *state = f.at;
  free(w.copy);
  return w.taken;
}
