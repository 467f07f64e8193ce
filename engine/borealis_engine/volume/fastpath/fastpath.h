/* The fast paths of a commit and of a page read, in C, without a line of Python in them.

   Python has an equivalent of everything here. The C versions touch a tenth of the code and data, which matters to a
   commit that waits for four processes (docs/design/commit-and-failover.md#the-fast-path). Everything is called through ctypes.

   Assertions say what cannot be wrong unless Python or the library itself is. They are on where the engine is developed
   and tested, and off (NDEBUG) in a wheel. What a peer or the server sends is never asserted: it is validated, and left
   to Python if it is not as it should be.

   Python lends the library a storage node or a leader while nothing rare is to be done, and takes it back before it
   touches it: `..._lend`, `..._take_back`. */
#ifndef BOREALIS_FASTPATH_H
#define BOREALIS_FASTPATH_H

#include <layout.h> /* structures and constants: made by `build` from layout.py and others */

#include "crc.h"

/* The layout and sources that this library was built from. Python does not load it if the layout differs. */
extern const char *const borealis_layout, *const borealis_built_from;

/* --- a TLS connection over a socket; wire.c */
typedef struct wire wire;

void *wire_context(const char *ca, const char *certificate, const char *key, int server);
wire *wire_new(void *context, int fd, int server);
void wire_free(wire *w);
int wire_handshake(wire *w);                       /* 1 done, else WIRE_... */
int wire_peer(wire *w, uint8_t *der, int capacity); /* the peer's certificate; its size, 0 if there is none */
int wire_put(wire *w, const void *head, size_t head_size, const void *data, size_t size); /* encrypt, for wire_flush */
int wire_send(wire *w, const void *head, size_t head_size, const void *data, size_t size, int flags, int wait_ms);
long wire_pending(wire *w);                        /* bytes that wire_send or wire_flush have not sent yet */
int wire_flush(wire *w);
int wire_receive(wire *w);                         /* > 0: bytes were received and appended to the buffer */
int wire_gather(wire *w, size_t size);             /* receive what needs no wait, until about `size` bytes are there */
uint8_t *wire_bytes(wire *w, size_t *size);        /* the received bytes that are not consumed yet */
void wire_take(wire *w, size_t size);              /* consume the first `size` of them */
const char *wire_error(wire *w);
void wire_finish(wire *w);                         /* the socket is about to be closed */

/* --- appends to many members, and their acks: broadcast.c */
void broadcast_append(broadcast_copy *copies, int count, uint32_t generation, const uint8_t *sender, uint64_t epoch,
                      uint64_t lsn, uint64_t durable, const void *data, size_t size);
/* Read without waiting, and return how many acks of `member` came first, at most PEER_ACKS. `result`: 1 other bytes
   came, WIRE_LATER nothing more did, or the connection is over. */
int peer_acks(wire *w, const uint8_t *member, peer_ack *acks, int *result);

/* --- a storage node: node.c */
typedef struct node node;

node *node_new(const double *bounds, int count);   /* of the histogram of syncs, in seconds */
void node_free(node *n);
void node_lend(node *n, const node_terms *terms);
int node_take_back(node *n, node_progress *progress); /* 1 if there is any progress */
double node_syncing_since(node *n);                /* start of the write in progress (CLOCK_MONOTONIC), or 0 */
/* Serve a connection until Python is needed: NODE_..., or WIRE_... if it is over. `aligned`: a frame begins next. */
int node_serve(node *n, wire *w, uint64_t conn, int aligned, int wait_ms, int *error);

/* --- from a storage node to its readers: tail.c */
typedef struct tail tail;

tail *tail_new(uint64_t version);
void tail_free(tail *t);
/* Called by Python while the node is not lent. A new version drops the log and returns the feeds to Python. */
void tail_publish(tail *t, uint64_t version, uint64_t readable);
/* Called by the lent node with the log that is being appended, if any, and how far the log is readable. `t` may be
   NULL. */
void tail_extend(tail *t, uint64_t lsn, const uint8_t *data, size_t size, uint64_t readable);
/* Return the durable LSN if `data` begins with an empty append (APPEND_HEAD bytes) that fits the terms; else 0. */
uint64_t tail_announced(const node_terms *at, const uint8_t *data, size_t have);
/* Feed a reader until Python is needed, with an empty feed after `silence` seconds: 1, or WIRE_... if it is over. */
int tail_follow(tail *t, wire *w, tail_feed *feed, double silence);

/* --- through a reader's agent: follower.c */
typedef struct follower follower;

/* `notify_fd` gets an eventfd of the library, which is readable while Python has to take the connections back. */
follower *follower_new(int *notify_fd);
void follower_free(follower *f);
/* `key` has the 32 bytes with which the log from `scanned` on is encrypted, or is nullptr. 0 if it is not lent. */
int follower_lend(follower *f, const follower_state *state, const uint8_t *key);
void follower_look(follower *f, follower_state *state);      /* only the positions may be used */
void follower_take_back(follower *f, follower_state *state); /* what it points to stays until it is lent again */

/* --- commits that come through shared memory, ahead of the source's socket: postgres/fastpath/mailbox_postgres.c */
void mailbox_open(mailbox_state *box, uint64_t walsender);
/* the log from `end` on; its size */
size_t mailbox_collect(mailbox_state *box, uint64_t end, void *log, size_t capacity);
/* Ask for the doorbell after `commits` commits since `mailbox_collect`; never for 0. Return 1 if they are there. */
int mailbox_expect(mailbox_state *box, uint64_t commits);
void mailbox_release(mailbox_state *box, uint64_t durable);

/* --- the leader: leader.c */
typedef struct leader leader;

/* See client.log.group_commit. `hold` returns the seconds to delay waiting log, or less than 0 for "until a group is
   durable". `left` records that a group ending at `end` was sent, and `durable` that the durable LSN advanced. */
double group_commit_hold(const leader_state *at, double now);
uint64_t group_commit_missing(const leader_state *at, double now); /* pieces until a group leaves; 0 if none would do */
void group_commit_left(leader_state *at, uint64_t end, double now);
void group_commit_durable(leader_state *at, double now, const double *bounds, int buckets);

/* The LSN that a majority of each voting set has acked in the epoch, or 0: see core.quorum. */
uint64_t leader_covered(const leader_state *at);

/* `notify_fd` is an eventfd: the library writes to it when Python has to take the leader back. `key` has the 32
   bytes with which the epoch's log is encrypted (encryption.log), or is nullptr. */
leader *leader_new(int notify_fd, const double *bounds, int count, const uint8_t *key);
void leader_free(leader *l);
/* `waiting` is the log [first, end), `rest` what has come from the source and begins a message. 1, or 0 if they are too
   large: then it is not lent. */
int leader_lend(leader *l, const leader_state *state, const void *waiting, const void *rest, size_t size);
/* `log` is the log [first, end), `rest` and `size` what came from the source and nothing has parsed; both stay until it
   is lent again. The log below `offered` is as it was sent, so it may be encrypted; the log that waits never is. */
void leader_take_back(leader *l, leader_state *state, const uint8_t **log, const uint8_t **rest, size_t *size);

/* --- pages, on a storage node: ranges.c */
/* Answer GetRanges until other bytes arrive or the terms expire: 1, or WIRE_... if it is over. A frame begins next. */
int ranges_serve(wire *w, const range_terms *terms);

/* --- where an image has its pages, in an agent: page_index.c */
typedef struct page_index page_index;

page_index *index_new(uint64_t section_bytes, uint64_t extent_bytes); /* the memory for each of the two */
void index_free(page_index *x);
void index_add_source(page_index *x, blob_source *source);        /* once; it stays Python's */
void index_add_section(page_index *x, const page_section *given); /* copy it, unless it is known */
int index_check(page_index *x, uint64_t inode, uint64_t number);  /* PAGES_DONE, or what an extent lacks */
void index_lend(page_index *x, uint64_t inode, uint64_t number);
int index_take_back(page_index *x, uint64_t inode, uint64_t number, int wait); /* 1 if no thread uses the extent */
void index_drop_file(page_index *x, uint64_t inode, uint64_t sections);
void index_drop_all(page_index *x);              /* with the sources */
int index_await_dropped(page_index *x, int wait); /* 1 if no thread uses anything that was dropped */

/* --- pages, in an agent: page_fetch.c and page_faults.c. Functions that fetch return PAGES_... */
typedef struct faults faults;

void *pages_scratch_new(double answer_s);          /* seconds that a whole answer may take */
void pages_scratch_free(void *scratch);
int pages_fetch(const page_terms *terms, page_worker *worker, page_want *wants, int count);
/* The same for lent extents only; each other want gets no `extent`. An extent that has `warm` pages gets whole
   chunks. */
int pages_prefetch(const page_terms *terms, page_worker *worker, page_want *wants, int count, int warm);

faults *faults_new(page_terms *terms);
void faults_free(faults *f);
int faults_listen(faults *f, page_asker *asker);   /* 1 if the library has it, until `faults_serve` returns it */
int faults_serve(faults *f, page_worker *worker, int idle_ms); /* answer requests until Python is needed */
void faults_end(faults *f);

/* --- a search of the log: walker.c, and a walk for each SQL engine */
typedef struct walker walker;

walker *walker_new(walk_state *state);
void walker_free(walker *w);
int walker_add(walker *w, uint64_t key, walk_table *table, const char *columns, uint32_t count); /* 0: no memory */
void walker_forget(walker *w, uint64_t key);
int walker_take(walker *w, uint32_t xid, walk_tally *rows); /* remove one tally of a transaction; 0 if it has none */
/* `data` is the log [start, end). Continue at `at` of the state, and return WALK_... */
int walk_wal(walker *w, const char *data, uint64_t start, uint64_t end);
int walk_binlog(walker *w, const char *data, uint64_t start, uint64_t end);

#endif
