/* Answers a database server's requests for single missing pages (preload/missing_pages.c), on several threads.

   Python lends extents and connections. A thread only peeks at a request until it has the pages, so every other request
   stays in its socket for Python: hints, scans, extents that are not lent, and failures.

   Invariant: once `index_take_back` has returned 1, no thread writes pages of that extent. */
#define _GNU_SOURCE
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <unistd.h>

#include "../../instance/preload/page_question.h"
#include "page_fetch.h"

#define MOST_PAGES (2 * CHUNK_PAGES) /* of a request that is answered here */
#define BUSY_MISSES 64               /* in one extent, after which its other pages will probably be read too */
#define GROUP_PAGES 32               /* that a miss fetches from then on, if the disk holds all pages */

struct faults {
  page_terms *terms;
  int epoll_fd, ended_fd;
  uint64_t scattered; /* requests that could have bypassed the disk */
};

faults *faults_new(page_terms *terms) {
  faults *f = calloc(1, sizeof *f);
  if (f == nullptr) return nullptr;
  f->terms = terms, f->epoll_fd = epoll_create1(EPOLL_CLOEXEC), f->ended_fd = eventfd(0, EFD_CLOEXEC);
  if (!epoll_ctl(f->epoll_fd, EPOLL_CTL_ADD, f->ended_fd, &(struct epoll_event){.events = EPOLLIN})) return f;
  faults_free(f);
  return nullptr;
}

void faults_free(faults *f) {
  close(f->epoll_fd);
  close(f->ended_fd);
  free(f);
}

void faults_end(faults *f) { eventfd_write(f->ended_fd, 1); }

int faults_listen(faults *f, page_asker *asker) {
  struct epoll_event event = {.events = EPOLLIN | EPOLLONESHOT, .data.ptr = asker};
  if (!epoll_ctl(f->epoll_fd, EPOLL_CTL_MOD, asker->fd, &event)) return 1;
  return errno == ENOENT && !epoll_ctl(f->epoll_fd, EPOLL_CTL_ADD, asker->fd, &event);
}

static int is_scattered(const page_asker *asker, const struct question *q) {
  if ((q->kind != FETCH && q->kind != READ) || !q->pages || q->pages > (q->kind == READ ? READ_PAGES : MOST_PAGES)) return 0;
  if (q->first % EXTENT_PAGES + q->pages > EXTENT_PAGES) return 0;
  return q->inode != asker->inode || q->first < asker->scan_from || q->first >= asker->scan_to;
}

static int passes_disk(faults *f, const struct question *q) {
  uint64_t one_in = __atomic_load_n(&f->terms->stores_one_in, __ATOMIC_RELAXED);
  return q->kind == READ && __atomic_fetch_add(&f->scattered, 1, __ATOMIC_RELAXED) % one_in;
}

static void add_pages(page_want *want, unsigned first, unsigned count) {
  for (unsigned page = first; page < first + count; page++) want->pages[page / 64] |= 1ULL << page % 64;
}

/* Choose the pages that are stored beside those of a request. Return 0 if Python has to check the disk first. */
static int plan_storing(page_terms *terms, page_want *want, unsigned first) {
  page_extent *extent = want->extent;
  want->exactly = __atomic_load_n((const uint64_t *)terms->evicts, __ATOMIC_RELAXED);
  if (!want->exactly && __atomic_add_fetch(&extent->misses, 1, __ATOMIC_RELAXED) > BUSY_MISSES)
    add_pages(want, first - first % GROUP_PAGES, GROUP_PAGES);
  int64_t pages = count_pages(want->pages) + (want->exactly ? 0 : 2 * CHUNK_PAGES);
  return __atomic_sub_fetch(&terms->credit, pages, __ATOMIC_RELAXED) >= 0;
}

static int fetch_from(page_terms *terms, page_worker *worker, page_extent *extent, const struct question *q, void *content) {
  unsigned first = q->first % EXTENT_PAGES;
  page_want asked = {.extent = extent, .exactly = 1};
  add_pages(&asked, first, q->pages);
  page_want want = asked;
  if (first + q->pages > extent->pages || (!content && !plan_storing(terms, &want, first))) return PAGES_OTHER;
  int code = fetch_wanted(terms, worker, &want, 1, content);
  uint64_t missing[PAGE_WORDS];
  find_missing(terms, extent, missing);
  for (int word = 0; word < PAGE_WORDS && code == PAGES_DONE; word++) {
    uint64_t wrong = content ? ~missing[word] : missing[word]; /* the server has written it, or a claim was given up */
    if (asked.pages[word] & wrong) code = PAGES_OTHER;
  }
  return code;
}

/* Fetch the pages of a request into their file, or into `content` unless that is nullptr. */
static int fetch(faults *f, page_worker *worker, const struct question *q, void *content) {
  page_extent *extent;
  int code = index_use(f->terms->index, q->inode, q->first / EXTENT_PAGES, 1, &extent);
  if (code != PAGES_DONE) return code;
  code = fetch_from(f->terms, worker, extent, q, content);
  index_release(f->terms->index, extent);
  return code;
}

static int answer(faults *f, page_worker *worker, page_asker *asker) {
  struct question q;
  struct {
    int32_t code;
    uint8_t content[READ_PAGES * IMAGE_PAGE];
  } reply;
  if (recv(asker->fd, &q, sizeof q, MSG_PEEK | MSG_DONTWAIT) != sizeof q || !is_scattered(asker, &q)) return PAGES_OTHER;
  int passes = passes_disk(f, &q), code = fetch(f, worker, &q, passes ? reply.content : nullptr);
  if (code != PAGES_DONE) return code;
  reply.code = passes ? CONTENT : 0;
  size_t size = sizeof reply.code + (passes ? q.pages * IMAGE_PAGE : 0);
  asker->inode = q.inode, asker->scan_from = (uint64_t)q.first + q.pages, asker->scan_to = asker->scan_from + PAGE_SCAN;
  __atomic_fetch_add(&f->terms->answered, 1, __ATOMIC_RELAXED);
  if (recv(asker->fd, &q, sizeof q, MSG_DONTWAIT) != sizeof q || send(asker->fd, &reply, size, MSG_DONTWAIT | MSG_NOSIGNAL) != (ssize_t)size)
    shutdown(asker->fd, SHUT_RDWR); /* the process connects again, and repeats its request */
  return faults_listen(f, asker) ? PAGES_DONE : PAGES_OTHER;
}

int faults_serve(faults *f, page_worker *worker, int idle_ms) {
  for (;; worker->asker = nullptr) {
    struct epoll_event event = {.data.ptr = worker->asker};
    int ready = worker->asker ? 1 : epoll_wait(f->epoll_fd, &event, 1, idle_ms);
    if (ready < 0 && errno == EINTR) continue;
    if (ready <= 0) return PAGES_IDLE;
    if (!event.data.ptr) return PAGES_ENDED;
    int code = answer(f, worker, worker->asker = event.data.ptr);
    if (code != PAGES_DONE) return ((page_asker *)worker->asker)->code = code;
  }
}
