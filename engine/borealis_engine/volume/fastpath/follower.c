/* The fast path of log through a reader's agent: from the feed of a storage node to the replica (replica.h).

   Python lends both connections when the replica has all records that have come (client.log.feed_lender). A thread of
   the library then checks and decrypts each feed, and passes on the records that are whole. Anything else is left to
   Python: the thread leaves it where it is, stops, and writes to `notify_fd`. Invariants: the replica gets only whole
   records at or below the durable LSN, without a gap; the thread waits for nobody while it has the lock. */
#define _GNU_SOURCE
#include <assert.h>
#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <unistd.h>

#include "cipher.h"
#include "fastpath.h"
#include "frame.h"
#include "replica.h"

#define INBOX 4096 /* bytes of the replica's answers that are read at a time */

struct follower {
  pthread_mutex_t lock;
  pthread_t thread;
  int lent, ended;
  int notify_fd;             /* tells Python to take the connections back */
  int wakeup_fd;             /* ends the thread's wait */
  int encrypted;
  int has_more;              /* the wire may hold feeds, although its socket is not readable */
  EVP_CIPHER_CTX *cipher;    /* while encrypted log is lent, its key stream stands at `scanned` */
  follower_state at;
  uint8_t inbox[INBOX];
  uint8_t log[FOLLOWER_LOG]; /* [first, scanned) of the log */
  uint8_t outbox[REPLICA_HEAD + FOLLOWER_LOG];
};

/* Consume a whole frame that fits into `log`, and move `whole` to the last record end; 0 if it is left to Python. */
static int take_feed(follower *f, const uint8_t *frame, size_t size, uint64_t *whole) {
  follower_state *at = &f->at;
  int length = (int)(size - FEED_DATA), done;
  uint64_t end = at->scanned + (uint64_t)length, durable = be64(frame + FEED_DURABLE);
  if (!frame_is_intact(frame, size) || frame[FEED_HEAD] /* a history */) return 0;
  if (be64(frame + FEED_LSN) != at->scanned || end > durable) return 0;
  uint8_t *plain = f->log + (at->scanned - at->first);
  if (!f->encrypted) memcpy(plain, frame + FEED_DATA, (size_t)length);
  else if (EVP_EncryptUpdate(f->cipher, plain, &done, frame + FEED_DATA, length) != 1 || done != length) return 0;
  uint64_t found = replica_last_end(f->log + (*whole - at->first), *whole, end, at->alignment);
  if (found == 0) return 0;
  *whole = found, at->scanned = end;
  if (durable > at->durable) at->durable = durable;
  return 1;
}

/* Consume the complete feed messages that fit into the buffer; 0 if something is left to Python. */
static int take_feeds(follower *f, uint64_t *whole) {
  follower_state *at = &f->at;
  for (;;) {
    size_t have;
    const uint8_t *data = wire_bytes(at->wire, &have);
    if (have < FRAME_CRC) return 1;
    size_t size = frame_size(data, have, FEED), capacity = FOLLOWER_LOG - (at->scanned - at->first);
    if (size <= FEED_DATA) return 0;
    if (size - FEED_DATA > capacity) return *whole > at->passed; /* sending frees space */
    if (have < size) return 1;
    if (!take_feed(f, data, size, whole)) return 0;
    wire_take(at->wire, size);
  }
}

/* Send as much of the last message as the replica takes; 0 if the error is left to Python. */
static int send_unsent(follower_state *at) {
  if (at->unsent_size == 0) return 1;
  ssize_t done = send(at->replica_fd, at->unsent, at->unsent_size, MSG_DONTWAIT | MSG_NOSIGNAL);
  if (done < 0) return errno == EAGAIN || errno == EINTR;
  at->unsent = (uint8_t *)at->unsent + done;
  at->unsent_size -= (size_t)done;
  return 1;
}

/* Make a message of the log below `whole`, and keep the log from that page on. */
static void render_records(follower *f, uint64_t whole) {
  follower_state *at = &f->at;
  if (whole == at->passed) return;
  assert(at->first <= at->passed && at->passed < whole && whole <= at->scanned && at->scanned <= at->durable);
  size_t size = whole - at->passed, head = replica_render_head(f->outbox, at->passed, size, at->durable);
  memcpy(f->outbox + head, f->log + (at->passed - at->first), size);
  at->unsent = f->outbox;
  at->unsent_size = head + size;
  at->passed = whole;
  uint64_t page = whole - whole % at->page;
  if (page > at->first) {
    memmove(f->log, f->log + (page - at->first), at->scanned - page);
    at->first = page;
  }
}

/* Read what the replica has answered since the last feed; 0 if something is left to Python. Nobody waits for these
   answers, so they wake no thread: Python takes the connections back soon after the last feed. */
static int read_replies(follower *f) {
  follower_state *at = &f->at;
  ssize_t got = recv(at->replica_fd, f->inbox + at->rest_size, INBOX - at->rest_size, MSG_DONTWAIT);
  if (got <= 0) return got < 0 && (errno == EAGAIN || errno == EWOULDBLOCK || errno == EINTR);
  size_t have = at->rest_size + (size_t)got, taken = 0;
  replica_reply reply;
  while ((reply = replica_parse(f->inbox + taken, have - taken)).kind == REPLY_PROGRESS)
    at->applied = reply.applied, taken += reply.size;
  at->rest_size = have - taken;
  memmove(f->inbox, f->inbox + taken, at->rest_size);
  return reply.kind == REPLY_PARTIAL;
}

static int has_whole_feed(wire *w) {
  size_t have;
  const uint8_t *data = wire_bytes(w, &have);
  size_t size = frame_size(data, have, FEED);
  return size && size <= have;
}

/* Forward log from the storage node, with backpressure from the replica; 0 if Python must take over. */
static int pass_on(follower *f) {
  follower_state *at = &f->at;
  if (at->unsent_size) return send_unsent(at);
  int was_buffered = has_whole_feed(at->wire);
  int got = was_buffered ? 1 : wire_receive(at->wire);
  if (got != 1 && got != WIRE_LATER) {
    at->result = got;
    return 0;
  }
  size_t have;
  wire_bytes(at->wire, &have);
  uint64_t whole = at->passed;
  int steady = take_feeds(f, &whole);
  f->has_more = was_buffered || (got == 1 && have >= BULK) || has_whole_feed(at->wire);
  render_records(f, whole);
  return send_unsent(at) && steady && read_replies(f);
}

static void *serve(void *given) {
  follower *f = given;
  eventfd_t count;
  pthread_mutex_lock(&f->lock);
  while (!f->ended) {
    struct pollfd fds[] = {{.fd = f->wakeup_fd, .events = POLLIN}, {.fd = f->lent ? f->at.wire_fd : -1, .events = POLLIN}};
    if (f->lent && f->at.unsent_size) fds[1] = (struct pollfd){.fd = f->at.replica_fd, .events = POLLOUT};
    int is_ready = f->lent && f->has_more && !f->at.unsent_size;
    pthread_mutex_unlock(&f->lock);
    if (poll(fds, 2, is_ready ? 0 : -1) > 0 && fds[0].revents) eventfd_read(f->wakeup_fd, &count);
    pthread_mutex_lock(&f->lock);
    if (!f->lent || !(is_ready || fds[1].revents) || pass_on(f)) continue;
    f->lent = 0;
    eventfd_write(f->notify_fd, 1);
  }
  pthread_mutex_unlock(&f->lock);
  return nullptr;
}

static void release(follower *f) {
  if (f->wakeup_fd >= 0) close(f->wakeup_fd);
  if (f->notify_fd >= 0) close(f->notify_fd);
  EVP_CIPHER_CTX_free(f->cipher);
  pthread_mutex_destroy(&f->lock);
  free(f);
}

follower *follower_new(int *notify_fd) {
  follower *f = calloc(1, sizeof *f);
  if (f == nullptr) return nullptr;
  pthread_mutex_init(&f->lock, nullptr);
  f->wakeup_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
  f->notify_fd = *notify_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
  f->cipher = EVP_CIPHER_CTX_new();
  if (f->wakeup_fd >= 0 && f->notify_fd >= 0 && f->cipher && pthread_create(&f->thread, nullptr, serve, f) == 0) return f;
  release(f);
  return nullptr;
}

void follower_free(follower *f) {
  pthread_mutex_lock(&f->lock);
  f->ended = 1, f->lent = 0;
  pthread_mutex_unlock(&f->lock);
  eventfd_write(f->wakeup_fd, 1);
  pthread_join(f->thread, nullptr);
  release(f);
}

int follower_lend(follower *f, const follower_state *state, const uint8_t *key) {
  assert(state->first == state->passed && state->scanned - state->first <= FOLLOWER_LOG && !state->unsent_size && !state->rest_size);
  /* The thread uses the cipher only while it is lent. */
  if (key && (EVP_EncryptInit_ex(f->cipher, EVP_aes_256_ctr(), nullptr, key, nullptr) != 1 || !seek_cipher(f->cipher, state->scanned)))
    return 0;
  pthread_mutex_lock(&f->lock);
  assert(!f->lent);
  f->at = *state;
  memcpy(f->log, state->log, state->scanned - state->first);
  f->has_more = 1;
  f->at.log = f->log, f->at.unsent = f->outbox, f->at.rest = f->inbox, f->at.result = 1;
  f->encrypted = key != nullptr, f->lent = 1;
  pthread_mutex_unlock(&f->lock);
  eventfd_write(f->wakeup_fd, 1);
  return 1;
}

void follower_look(follower *f, follower_state *state) {
  pthread_mutex_lock(&f->lock);
  *state = f->at;
  pthread_mutex_unlock(&f->lock);
}

void follower_take_back(follower *f, follower_state *state) {
  eventfd_t count;
  pthread_mutex_lock(&f->lock);
  if (f->lent) eventfd_write(f->wakeup_fd, 1); /* its wait would keep a socket open that Python closes */
  else eventfd_read(f->notify_fd, &count);
  f->lent = 0;
  *state = f->at;
  pthread_mutex_unlock(&f->lock);
}
