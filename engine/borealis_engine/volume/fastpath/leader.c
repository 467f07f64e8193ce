/* The leader's fast path of a commit: log from its source (source.h) to the members, and the durable LSN back.

   Python lends the leader while only ordinary commits are pending (core.leading.leader_fastpath), and takes it back
   before accessing it. Meanwhile a thread of the library reads log, sends it to the members that are in sync, reads
   their acks, advances the durable LSN and reports it to the source. On any other event the thread stops and writes to
   `notify_fd`. Invariants: the durable LSN is the fourth highest LSN that the members of each voting set acked in the
   epoch, so only log that a quorum holds is reported; the thread touches only state that is lent. */
#define _GNU_SOURCE
#include <assert.h>
#include <errno.h>
#include <openssl/evp.h>
#include <poll.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "cipher.h"
#include "fastpath.h"
#include "frame.h"
#include "source.h"
#include "timing.h"

#define INBOX SOURCE_INBOX     /* bytes of the source's stream; it must hold a whole message of log */
#define BEAT_S 0.005           /* appends within so long share a beat: its time is that of the first of them */
/* between two announcements of the durable LSN, each of which wakes four processes for each reader */
#define PACE_S 0.004
#define MUTE_S 0.01            /* after a group has left, in which only the acks that can complete it wake the thread */
#define LONG_S 3600.0

enum recipients { PROMPT = 1, SPARES = 2, EVERYONE = PROMPT | SPARES };
enum { POLL_SOURCE = LEADER_PEERS, POLL_DOORBELL, POLL_WAKEUP, POLLS }; /* behind the members' sockets */

struct leader {
  pthread_mutex_t lock;
  pthread_cond_t change;      /* of `lent` or `ended` */
  pthread_t thread;
  int lent, ended;
  int notify_fd;              /* tells Python to take the leader back */
  int wakeup_fd;              /* ends the thread's wait for the sockets */
  EVP_CIPHER_CTX *cipher;     /* NULL if the log is not encrypted; while lent, its key stream stands at `offered` */
  leader_state at;
  uint64_t told;              /* the durable LSN as announced to the members */
  double told_at;
  uint64_t spared;            /* spares were sent the log up to here: client.log.sparing */
  double spared_at;           /* when the others were sent the first byte behind it */
  uint64_t missed[LEADER_PEERS]; /* end of the last group that a member had not acked when another one had */
  double bounds[LEADER_BUCKETS];
  int buckets;
  size_t have;
  uint8_t inbox[INBOX];       /* what came from the source and is not parsed yet */
  uint8_t log[LEADER_LOG];    /* [first, end) of the log */
};

static const log_source *source_of(const leader_state *at) { return at->source; }
static double sooner(double one, double other) { return one < other ? one : other; }
static double later(double one, double other) { return one > other ? one : other; }

static void notify(int fd) {
  uint64_t one = 1;
  while (write(fd, &one, sizeof one) < 0 && errno == EINTR) continue;
}

/* Invariants while the lock is free: durable <= offered <= end, and for each streaming member, acked <= next. */
#ifdef NDEBUG
#define check(at) ((void)(at))
#else
static void check(const leader_state *at) {
  assert(at->first <= at->offered && at->offered <= at->end && at->end - at->first <= LEADER_LOG);
  assert(at->reported <= at->durable && at->durable <= at->offered);
  assert(at->groups <= LEADER_GROUPS && at->beat_count <= LEADER_BEATS);
  for (int i = 0; i < LEADER_PEERS; i++) {
    const leader_peer *peer = &at->peers[i];
    assert(!peer->streaming || (peer->acked <= peer->next && peer->next <= at->offered));
  }
}
#endif

/* Encrypt the next `size` bytes of waiting log in place. After a failure nobody knows which of them are plain, so the
   process aborts: they were neither sent nor acknowledged. */
static void encrypt_waiting(leader *l, size_t size) {
  uint8_t *data = l->log + (l->at.offered - l->at.first);
  int done;
  if (EVP_EncryptUpdate(l->cipher, data, &done, data, (int)size) != 1 || (size_t)done != size) abort();
}

/* --- to the members */
static uint64_t next_beat(leader_state *at, double now) {
  if (at->beat_count == LEADER_BEATS) return at->beat;
  if (at->beat_count && now - at->beats_at[at->beat_count - 1] < BEAT_S) return at->beat;
  at->beats[at->beat_count] = ++at->beat;
  at->beats_at[at->beat_count++] = now;
  return at->beat;
}

/* Send `size` bytes of log at `lsn` to those members, if they have all log before it. With `size` 0,
   send only the durable LSN, to the members that feed readers. */
static void send_out(leader *l, enum recipients to, uint64_t lsn, size_t size, uint64_t beat) {
  leader_state *at = &l->at;
  uint64_t durable = l->told < lsn ? l->told : lsn; /* a node's fast path takes no durable LSN beyond its log */
  broadcast_copy copies[LEADER_PEERS];
  leader_peer *peers[LEADER_PEERS];
  int count = 0;
  for (int i = 0; i < LEADER_PEERS; i++) {
    leader_peer *peer = &at->peers[i];
    if (!peer->wire || !peer->streaming || peer->next != lsn || !(to & (peer->spare ? SPARES : PROMPT))) continue;
    if (size ? peer->next - peer->acked >= IN_FLIGHT : !peer->feeding || peer->durable_sent >= durable) continue;
    copies[count] = (broadcast_copy){.wire = peer->wire, .stream = peer->stream, .beat = beat};
    copies[count].compresses = peer->compresses && !at->cpu_pressure; /* it costs more CPU time than it saves */
    memcpy(copies[count].member, peer->member, 16);
    peers[count++] = peer;
  }
  if (count == 0) return;
  assert(at->first <= lsn && lsn + size <= at->end);
  const uint8_t *data = l->log + (lsn - at->first);
  broadcast_append(copies, count, at->generation, at->sender, at->epoch, lsn, durable, data, size);
  for (int i = 0; i < count; i++) {
    peers[i]->durable_sent = durable, peers[i]->next = lsn + size;
    if (beat && !peers[i]->beat_first) peers[i]->beat_first = beat;
    if (beat) peers[i]->beat_last = beat;
    if (copies[i].result == 1 || copies[i].result == WIRE_LATER) continue;
    peers[i]->result = copies[i].result, at->needs_python = 1;
  }
}

/* Send the spares all log that the others were sent. */
static void send_spared(leader *l, double now) {
  leader_state *at = &l->at;
  while (l->spared < at->offered) {
    size_t piece = at->offered - l->spared < APPEND_PIECE ? at->offered - l->spared : APPEND_PIECE;
    send_out(l, SPARES, l->spared, piece, next_beat(at, now));
    l->spared += piece;
  }
}

/* Send the spares their batched log if that is due; return the time of the next check. */
static double attend_spares(leader *l, double now) {
  leader_state *at = &l->at;
  int any = 0, needed = at->offered - l->spared >= ENOUGH;
  for (int i = 0; i < LEADER_PEERS; i++)
    if (at->peers[i].spare) any = 1, needed |= at->peers[i].feeding;
  if (!any) l->spared = at->offered;
  if (l->spared == at->offered) return now + LONG_S;
  double timeout = later(OVERDUE_S, OVERDUE_GROUPS * at->group_seconds), due = l->spared_at + SPARE_S;
  if (at->groups) due = sooner(due, at->groups_left_at[0] + timeout);
  if (!needed && now < due) return due;
  send_spared(l, now);
  return now + LONG_S;
}

static void tell(leader *l, double now) {
  if (l->told < l->at.durable) l->told = l->at.durable, l->told_at = now;
  l->at.announce_at = 0;
}

/* Announce the durable LSN in an empty append if that is due; return the time of the next check. */
static double announce(leader *l, double now) {
  leader_state *at = &l->at;
  if (!at->announce_at || now < at->announce_at) return at->announce_at ? at->announce_at : now + LONG_S;
  tell(l, now);
  send_out(l, EVERYONE, at->offered, 0, 0);
  return now + LONG_S;
}

/* Send the waiting log that group commit does not hold back; return the time of the next check. */
static double send_waiting(leader *l, double now) {
  leader_state *at = &l->at;
  for (;;) {
    uint64_t size = at->end - at->offered, capacity = at->offered - at->durable;
    capacity = capacity < at->limit ? at->limit - capacity : 0;
    if (size == 0 || capacity == 0 || at->groups == LEADER_GROUPS) return now + LONG_S;
    double wait = size >= ENOUGH ? 0 : group_commit_hold(at, now);
    if (wait) return now + (wait > 0 ? wait : LONG_S);
    uint64_t leaving = size < capacity ? size : capacity;
    group_commit_left(at, at->offered + leaving, now);
    at->bytes += leaving;
    if (at->announce_at <= now + ANNOUNCE_S) tell(l, now); /* piggyback the durable LSN */
    if (l->spared == at->offered) l->spared_at = now;
    enum recipients to = leaving >= BULK ? EVERYONE : PROMPT; /* so bulk is compressed once */
    if (to == EVERYONE) send_spared(l, now);
    uint64_t beat = next_beat(at, now);
    while (leaving) {
      size_t piece = leaving < APPEND_PIECE ? leaving : APPEND_PIECE;
      if (l->cipher) encrypt_waiting(l, piece);
      send_out(l, to, at->offered, piece, beat);
      at->offered += piece, leaving -= piece;
    }
    if (to == EVERYONE) l->spared = at->offered;
  }
}

/* --- the durable LSN */
static void leave_source(leader_state *at, int result) {
  at->source_result = result, at->needs_python = 1;
}

static void report(leader *l) {
  leader_state *at = &l->at;
  uint8_t message[SOURCE_REPORT];
  if (!source_of(at)->owes(at)) return;
  size_t size = source_of(at)->render_report(message, source_reportable(at));
  ssize_t done = send(at->source_fd, message, size, MSG_DONTWAIT | MSG_NOSIGNAL);
  if (done == (ssize_t)size) at->reported = source_reportable(at), at->reply_wanted = 0;
  else if (done >= 0 || (errno != EAGAIN && errno != EWOULDBLOCK && errno != EINTR))
    leave_source(at, SOURCE_BROKEN);
}

/* The LSN that a majority of one voting set holds; a member whose log ends below the epoch's start counts as 0. */
static uint64_t covered_by(const leader_state *at, int six) {
  uint64_t top[WRITE_QUORUM] = {0}; /* the highest, in order */
  int members = 0;
  for (int i = 0; i < LEADER_PEERS; i++) {
    const leader_peer *peer = &at->peers[i];
    members += peer->sixes >> six & 1;
    uint64_t acked = peer->sixes >> six & 1 && peer->acked >= at->start ? peer->acked : 0;
    for (int k = 0; k < WRITE_QUORUM; k++) {
      if (acked <= top[k]) continue;
      uint64_t lower = top[k];
      top[k] = acked, acked = lower;
    }
  }
  return top[members / 2];
}

uint64_t leader_covered(const leader_state *at) {
  uint64_t least = covered_by(at, 0);
  for (int six = 1; six < at->six_count; six++) {
    uint64_t covered = covered_by(at, six);
    if (covered < least) least = covered;
  }
  return least;
}

static void move_durable(leader *l, double now) {
  leader_state *at = &l->at;
  uint64_t covered = leader_covered(at);
  if (covered <= at->durable) return;
  int feeding = 0;
  for (int i = 0; i < LEADER_PEERS; i++) {
    feeding |= at->peers[i].streaming && at->peers[i].feeding;
    at->peers[i].late += at->peers[i].acked < covered;
  }
  assert(covered <= at->offered);
  at->durable = covered;
  if (at->mailbox) mailbox_release(at->mailbox, covered);
  group_commit_durable(at, now, l->bounds, l->buckets);
  report(l);
  if (!feeding || at->announce_at) return;
  at->announce_at = later(now, l->told_at + PACE_S);
}

static void read_acks(leader *l, leader_peer *peer) {
  leader_state *at = &l->at;
  peer_ack acks[PEER_ACKS];
  int result, count;
  uint64_t sent = peer->spare ? l->spared : at->offered;
  do {
    count = peer_acks(peer->wire, peer->member, acks, &result);
    for (int i = 0; i < count; i++) {
      if (acks[i].epoch != at->epoch) continue;
      if (acks[i].flush > sent) at->violated = 1, at->needs_python = 1;
      if (acks[i].flush > peer->acked) peer->acked = acks[i].flush;
      if (acks[i].beat > peer->beat_answered) peer->beat_answered = acks[i].beat;
      peer->feeding = (uint8_t)acks[i].feeding;
      peer->generation = acks[i].generation;
    }
  } while (count == PEER_ACKS && result == 1);
  if (result != WIRE_LATER) peer->result = result, at->needs_python = 1;
  if (peer->streaming && peer->next != sent) at->needs_python = 1; /* it lacks log, and may have capacity again */
}

/* --- from the source */

/* Consume one whole message at `data`, and return its size; 0 if there is none, or if it is left to Python. */
static size_t take_message(leader *l, const uint8_t *data, size_t have, int *got_log) {
  leader_state *at = &l->at;
  size_t used = at->end - at->first;
  source_message message = source_of(at)->take(at, data, have, l->log + used, LEADER_LOG - used);
  if (message.kind == MESSAGE_OTHER) leave_source(at, SOURCE_OTHER);
  if (message.kind != MESSAGE_TAKEN) return 0;
  at->reply_wanted |= (uint8_t)message.reply_wanted;
  at->end += message.length;
  *got_log |= message.length > 0;
  return message.size;
}

static void read_source(leader *l) {
  leader_state *at = &l->at;
  ssize_t got = recv(at->source_fd, l->inbox + l->have, INBOX - l->have, MSG_DONTWAIT);
  if (got < 0 && (errno == EAGAIN || errno == EWOULDBLOCK || errno == EINTR)) return;
  if (got <= 0) {
    leave_source(at, SOURCE_BROKEN);
    return;
  }
  l->have += (size_t)got;
  size_t taken = 0, size;
  int got_log = 0;
  while ((size = take_message(l, l->inbox + taken, l->have - taken, &got_log))) taken += size;
  l->have -= taken;
  memmove(l->inbox, l->inbox + taken, l->have);
  at->pieces_waiting += (uint64_t)got_log;
  report(l);
}

static int takes_log(const leader_state *at) { return at->end - at->offered < ENOUGH; }

static void read_mailbox(leader *l) {
  leader_state *at = &l->at;
  mailbox_state *box = at->mailbox;
  size_t used = at->end - at->first;
  if (LEADER_LOG - used < ENOUGH) at->needs_python = 1; /* it empties the log */
  size_t size = mailbox_collect(box, at->end, l->log + used, takes_log(at) && !at->needs_python ? ENOUGH : 0);
  at->end += size;
  if (size) at->pieces_waiting += box->pieces;
}

/* Request a wakeup only for the commit that completes a group; return the time of the next check. */
static double expect_commits(leader_state *at, double now) {
  uint64_t missing = takes_log(at) ? group_commit_missing(at, now) : 0;
  if (mailbox_expect(at->mailbox, missing)) return now;
  return missing > 1 ? at->hold_until : now + LONG_S;
}

/* --- the thread */

static int owes_ack(const leader_peer *peer, uint64_t end) { return peer->wire && peer->acked < end && end <= peer->next; }

/* Return a bit for each member whose acks need not wake the thread. If the oldest group lacks k acks, one of them comes
   from outside any k - 1 members. So the durable LSN moves no later if the k - 1 quickest ones are read only then. */
static unsigned choose_muted(const leader *l, double now) {
  const leader_state *at = &l->at;
  uint64_t end = at->group_ends[0];
  if (!at->groups || at->six_count > 1 || end - at->durable >= ENOUGH || now >= at->groups_left_at[0] + MUTE_S) return 0;
  int members = 0, acks = 0;
  for (int i = 0; i < LEADER_PEERS; i++) {
    members += at->peers[i].sixes;
    acks += at->peers[i].sixes && at->peers[i].acked >= end;
  }
  unsigned muted = 0;
  for (; acks < members / 2; acks++) {
    int quickest = -1;
    for (int i = 0; i < LEADER_PEERS; i++) {
      if (muted >> i & 1 || !owes_ack(&at->peers[i], end)) continue;
      if (quickest < 0 || l->missed[i] < l->missed[quickest]) quickest = i;
    }
    if (quickest >= 0) muted |= 1u << quickest;
  }
  return muted;
}

static void note_missed(leader *l) {
  const leader_state *at = &l->at;
  uint64_t end = at->group_ends[0];
  int is_acked = 0;
  for (int i = 0; i < LEADER_PEERS && at->groups; i++) is_acked |= at->peers[i].acked >= end;
  for (int i = 0; i < LEADER_PEERS && is_acked; i++)
    if (owes_ack(&at->peers[i], end)) l->missed[i] = end;
}

static void describe_polls(const leader *l, struct pollfd *fds) {
  const leader_state *at = &l->at;
  const mailbox_state *box = at->mailbox;
  for (int i = 0; i < LEADER_PEERS; i++) {
    const leader_peer *peer = &at->peers[i];
    short events = POLLIN;
    if (peer->wire && wire_pending(peer->wire)) events |= POLLOUT;
    fds[i] = (struct pollfd){.fd = peer->wire ? peer->fd : -1, .events = events};
  }
  short events = takes_log(at) || source_reportable(at) < at->durable ? POLLIN : 0;
  if (source_of(at)->owes(at)) events |= POLLOUT;
  fds[POLL_SOURCE] = (struct pollfd){.fd = at->source_fd, .events = events};
  fds[POLL_DOORBELL] = (struct pollfd){.fd = box ? box->doorbell_fd : -1, .events = POLLIN};
  fds[POLL_WAKEUP] = (struct pollfd){.fd = l->wakeup_fd, .events = POLLIN};
}

/* Wait without the lock until a socket is ready or `until` has passed. The events are returned in `fds`. */
static void await(leader *l, struct pollfd *fds, double until) {
  double now = monotonic();
  unsigned muted = choose_muted(l, now);
  if (muted) until = sooner(until, l->at.groups_left_at[0] + MUTE_S);
  describe_polls(l, fds);
  for (int i = 0; i < LEADER_PEERS; i++)
    if (muted >> i & 1) fds[i].events &= ~POLLIN;
  struct timespec span = to_timespec(later(0, until - now));
  pthread_mutex_unlock(&l->lock);
  ppoll(fds, POLLS, &span, nullptr);
  for (int i = 0; i < LEADER_PEERS; i++) fds[i].events |= POLLIN;
  if (muted) poll(fds, LEADER_PEERS, 0);
  uint64_t wakeups;
  if (fds[POLL_WAKEUP].revents) (void)!read(l->wakeup_fd, &wakeups, sizeof wakeups);
  pthread_mutex_lock(&l->lock);
}

static void handle_events(leader *l, const struct pollfd *fds) {
  leader_state *at = &l->at;
  for (int i = 0; i < LEADER_PEERS; i++) {
    leader_peer *peer = &at->peers[i];
    if (!peer->wire || fds[i].fd != peer->fd) continue;
    if (fds[i].revents & POLLOUT) {
      int sent = wire_flush(peer->wire);
      if (sent != 1 && sent != WIRE_LATER) peer->result = sent, at->needs_python = 1;
    }
    if (fds[i].revents & ~POLLOUT) read_acks(l, peer);
  }
  note_missed(l);
  if (!at->violated) move_durable(l, monotonic());
  char rings[64];
  if (fds[POLL_DOORBELL].revents) (void)!read(fds[POLL_DOORBELL].fd, rings, sizeof rings);
  if (at->mailbox) read_mailbox(l);
  const struct pollfd *source = &fds[POLL_SOURCE];
  if (source->fd != at->source_fd) return;
  if (source->revents & POLLOUT) report(l);
  if (source->revents & ~POLLOUT) read_source(l);
}

static void *serve(void *given) {
  leader *l = given;
  struct pollfd fds[POLLS];
  pthread_mutex_lock(&l->lock);
  for (;;) {
    while (!l->lent && !l->ended) pthread_cond_wait(&l->change, &l->lock);
    if (l->ended) break;
    leader_state *at = &l->at;
    double now = monotonic(), until = send_waiting(l, now);
    until = sooner(until, attend_spares(l, now));
    until = sooner(until, announce(l, now));
    if (at->mailbox) until = sooner(until, expect_commits(at, now));
    if (at->needs_python) {
      l->lent = 0;
      notify(l->notify_fd);
      continue;
    }
    if (!at->violated) check(at);
    uint64_t sequence = at->lend_sequence;
    await(l, fds, until);
    if (l->lent && at->lend_sequence == sequence) handle_events(l, fds);
  }
  pthread_mutex_unlock(&l->lock);
  return nullptr;
}

leader *leader_new(int notify_fd, const double *bounds, int count, const uint8_t *key) {
  leader *l = count < LEADER_BUCKETS ? calloc(1, sizeof *l) : nullptr;
  if (l == nullptr) return nullptr;
  memcpy(l->bounds, bounds, (size_t)count * sizeof *bounds);
  l->buckets = count, l->notify_fd = notify_fd;
  l->wakeup_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
  pthread_mutex_init(&l->lock, nullptr);
  pthread_cond_init(&l->change, nullptr);
  if (key) l->cipher = EVP_CIPHER_CTX_new();
  int keyed = !key || (l->cipher && EVP_EncryptInit_ex(l->cipher, EVP_aes_256_ctr(), nullptr, key, nullptr) == 1);
  if (keyed && l->wakeup_fd >= 0 && pthread_create(&l->thread, nullptr, serve, l) == 0) return l;
  if (l->wakeup_fd >= 0) close(l->wakeup_fd);
  EVP_CIPHER_CTX_free(l->cipher);
  free(l);
  return nullptr;
}

void leader_free(leader *l) {
  pthread_mutex_lock(&l->lock);
  l->ended = 1, l->lent = 0;
  pthread_cond_signal(&l->change);
  pthread_mutex_unlock(&l->lock);
  notify(l->wakeup_fd);
  pthread_join(l->thread, nullptr);
  close(l->wakeup_fd);
  EVP_CIPHER_CTX_free(l->cipher);
  free(l);
}

int leader_lend(leader *l, const leader_state *state, const void *waiting, const void *rest, size_t size) {
  if (state->end - state->first > LEADER_LOG / 2 || size > INBOX / 2 || state->groups > LEADER_GROUPS) return 0;
  check(state);
  if (l->cipher && !seek_cipher(l->cipher, state->offered)) return 0; /* the thread uses it only while it is lent */
  pthread_mutex_lock(&l->lock);
  assert(!l->lent);
  uint64_t sequence = l->at.lend_sequence;
  l->at = *state;
  l->at.lend_sequence = sequence + 1; /* events that the thread waited for belong to the lending before */
  memcpy(l->log, waiting, state->end - state->first);
  memcpy(l->inbox, rest, size);
  l->told = state->durable, l->spared = state->offered;
  l->have = size, l->lent = 1;
  pthread_cond_signal(&l->change);
  pthread_mutex_unlock(&l->lock);
  notify(l->wakeup_fd);
  return 1;
}

void leader_take_back(leader *l, leader_state *state, const uint8_t **log, const uint8_t **rest, size_t *size) {
  pthread_mutex_lock(&l->lock);
  l->lent = 0;
  send_spared(l, monotonic()); /* Python knows no spares */
  *state = l->at;
  *log = l->log, *rest = l->inbox, *size = l->have;
  pthread_mutex_unlock(&l->lock);
}
