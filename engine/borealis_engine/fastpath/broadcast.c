/* The leader's side of a commit: one append to many members in one call, and their acks without a look by Python. */
#include "fastpath.h"
#include "frame.h"

#define SMALL (16 * 1024) /* bytes of log that are encrypted for all before any is sent: a send fills the caches anew */

void broadcast_append(broadcast_copy *copies, int count, uint32_t generation, const uint8_t *sender, uint64_t epoch,
                      uint64_t lsn, uint64_t durable, const void *data, size_t size) {
  uint8_t head[APPEND_HEAD] = FRAME_MAGIC;
  head[FRAME_AT_VERSION] = FRAME_VERSION, head[FRAME_TYPE] = APPEND;
  put32(head + FRAME_GENERATION, generation);
  memcpy(head + FRAME_SENDER, sender, 16);
  put32(head + FRAME_SIZE, (uint32_t)(APPEND_HEAD - FRAME_HEAD + size));
  put64(head + APPEND_EPOCH, epoch);
  put64(head + APPEND_LSN, lsn);
  put64(head + APPEND_DURABLE, durable);
  uint32_t of_data = borealis_crc32c(data, size, 0), factor = crc32c_factor(size); /* only the heads differ */
  for (int i = 0; i < count; i++) {
    memcpy(head + FRAME_RECIPIENT, copies[i].member, 16);
    put64(head + APPEND_STREAM, copies[i].stream);
    put64(head + APPEND_BEAT, copies[i].beat);
    uint32_t crc = borealis_crc32c(head + FRAME_HEAD, APPEND_HEAD - FRAME_HEAD, borealis_crc32c(head, FRAME_CRC, 0));
    put32(head + FRAME_CRC, crc32c_join(crc, of_data, factor));
    copies[i].result = wire_put(copies[i].wire, head, APPEND_HEAD, data, size);
    if (size > SMALL && copies[i].result == 1) copies[i].result = wire_flush(copies[i].wire);
  }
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
