/* The leader's side of a commit: one append to many members in one call, and their acks without involving Python. */
#include <pthread.h>
#include <zstd.h>

#include "fastpath.h"
#include "frame.h"

/* up to this size, all copies are encrypted before any is sent, because a send evicts the CPU caches */
#define SMALL (16 * 1024)
#define LEVEL 1           /* of zstd; the negative ones are hardly faster on WAL */

/* The data of an append, and what joins its checksum to that of each member's head. */
typedef struct {
  uint8_t version, type;
  const void *data;
  size_t size;
  uint32_t crc, factor;
} payload;

static struct {
  pthread_mutex_t lock;
  ZSTD_CCtx *context;
  uint8_t out[APPEND_PIECE];
} compressor = {.lock = PTHREAD_MUTEX_INITIALIZER};

static payload make_payload(uint8_t version, uint8_t type, const void *data, size_t size) {
  return (payload){version, type, data, size, borealis_crc32c(data, size, 0), crc32c_factor(size)};
}

/* Under the compressor's lock: return the compressed form, or the plain one unless that saves an eighth. */
static payload compress_payload(payload plain) {
  if (compressor.context == nullptr) compressor.context = ZSTD_createCCtx();
  if (compressor.context == nullptr) return plain;
  ZSTD_CCtx_setParameter(compressor.context, ZSTD_c_compressionLevel, LEVEL);
  ZSTD_CCtx_setParameter(compressor.context, ZSTD_c_checksumFlag, 1); /* the frame's own covers only compressed bytes */
  size_t size = ZSTD_compress2(compressor.context, compressor.out, plain.size / 8 * 7, plain.data, plain.size);
  return ZSTD_isError(size) ? plain : make_payload(COMPRESSED_SINCE, COMPRESSED_APPEND, compressor.out, size);
}

/* A single copy costs less than its compression. */
static int is_worth_compressing(const broadcast_copy *copies, int count, size_t size) {
  int takers = 0;
  for (int i = 0; i < count; i++) takers += copies[i].compresses;
  return takers > 1 && size >= BULK && size <= APPEND_PIECE;
}

/* Complete the head for one member, and encrypt its frame. */
static int put_copy(const broadcast_copy *copy, uint8_t *head, const payload *load) {
  head[FRAME_AT_VERSION] = load->version;
  head[FRAME_TYPE] = load->type;
  put32(head + FRAME_SIZE, (uint32_t)(APPEND_HEAD - FRAME_HEAD + load->size));
  memcpy(head + FRAME_RECIPIENT, copy->member, 16);
  put64(head + APPEND_STREAM, copy->stream);
  put64(head + APPEND_BEAT, copy->beat);
  uint32_t crc = borealis_crc32c(head + FRAME_HEAD, APPEND_HEAD - FRAME_HEAD, borealis_crc32c(head, FRAME_CRC, 0));
  put32(head + FRAME_CRC, crc32c_join(crc, load->crc, load->factor));
  return wire_put(copy->wire, head, APPEND_HEAD, load->data, load->size);
}

void broadcast_append(broadcast_copy *copies, int count, uint32_t generation, const uint8_t *sender, uint64_t epoch,
                      uint64_t lsn, uint64_t durable, const void *data, size_t size) {
  uint8_t head[APPEND_HEAD];
  frame_begin(head, APPEND, generation, sender);
  put64(head + APPEND_EPOCH, epoch);
  put64(head + APPEND_LSN, lsn);
  put64(head + APPEND_DURABLE, durable);
  int compresses = is_worth_compressing(copies, count, size);
  if (compresses) pthread_mutex_lock(&compressor.lock);
  payload plain = make_payload(FRAME_VERSION, APPEND, data, size);
  payload shortest = compresses ? compress_payload(plain) : plain;
  for (int i = 0; i < count; i++) {
    copies[i].result = put_copy(&copies[i], head, copies[i].compresses ? &shortest : &plain);
    if (size > SMALL && copies[i].result == 1) copies[i].result = wire_flush(copies[i].wire);
  }
  if (compresses) pthread_mutex_unlock(&compressor.lock);
  for (int i = 0; i < count && size <= SMALL; i++)
    if (copies[i].result == 1) copies[i].result = wire_flush(copies[i].wire);
}

static int parse(const uint8_t *data, size_t have, const uint8_t *member, peer_ack *ack) {
  if (have < ACK_HEAD || frame_size(data, have, ACK) != ACK_HEAD) return 0;
  if (memcmp(data + FRAME_SENDER, member, 16) || !frame_is_intact(data, ACK_HEAD)) return 0;
  *ack = (peer_ack){
      .generation = be32(data + FRAME_GENERATION),
      .epoch = be64(data + ACK_EPOCH),
      .flush = be64(data + ACK_FLUSH),
      .beat = be64(data + ACK_BEAT),
      .feeding = data[ACK_FEEDING] != 0,
  };
  return 1;
}

int peer_acks(wire *w, const uint8_t *member, peer_ack *acks, int *result) {
  int count = 0;
  *result = wire_receive(w);
  size_t have;
  const uint8_t *data = wire_bytes(w, &have);
  while (have && count < PEER_ACKS && parse(data, have, member, &acks[count])) {
    wire_take(w, ACK_HEAD);
    count++;
    data = wire_bytes(w, &have);
  }
  if (have) *result = 1;
  else if (*result == 1) *result = WIRE_LATER;
  return count;
}
