/* The server's side of missing pages: waits for those that it reads, and claims those that it writes.

   A process that reads a missing page asks the agent over a unix socket and waits. The agent fetches the page and
   writes it with `borealis_fill`. If a page cannot be fetched, the call fails with EIO. It never reads a hole, because the
   server would mistake zeros for an empty page.

   A claim is lost only if its process dies. The whole server must then exit, and its directory is deleted. */
#include "missing_pages.h"

#include <pthread.h>
#include <sys/socket.h>
#include <unistd.h>

#include "page_question.h"
#include "shared_map.h"

/* --- requests to the agent */

static pthread_key_t connected; /* points to a thread's connection to the agent, which ends with it */
static void hang_up(void *line) { close(*(int *)line); }

__attribute__((constructor)) static void make_key(void) {
  if (has_map() && pthread_key_create(&connected, hang_up)) die("out of memory");
}

/* Return the connection of this thread, or -1. Children must not share that of their parent. */
static int connect_agent(int anew) {
  static thread_local int line = -1;
  static thread_local pid_t owner;
  if (line >= 0 && owner == getpid() && !anew) return line;
  if (line >= 0) close(line);
  line = connect_to(map->page_socket);
  owner = getpid();
  pthread_setspecific(connected, &line);
  return line;
}

static int send_question(int line, const struct question *question) { /* whether all of it was sent */
  ssize_t done;
  do done = send(line, question, sizeof *question, MSG_NOSIGNAL);
  while (done < 0 && errno == EINTR);
  return done == sizeof *question;
}

static int receive(int line, void *data, size_t size) { /* whether all of it has come */
  for (size_t have = 0; have < size;) {
    ssize_t done = recv(line, (char *)data + have, size - have, MSG_WAITALL);
    if (!done || (done < 0 && errno != EINTR)) return 0;
    if (done > 0) have += (size_t)done;
  }
  return 1;
}

/* Return the agent's answer, or -1 if the connection fails. */
static int exchange(int line, const struct question *question, void *content) {
  int32_t answer;
  if (!send_question(line, question) || !receive(line, &answer, sizeof answer)) return -1;
  return answer != CONTENT || receive(line, content, question->pages * PAGE) ? answer : -1;
}

static int ask(const struct question *question, void *content) {
  for (int anew = 0; anew < 2; anew++) {
    int line = connect_agent(anew);
    int answer = line < 0 ? -1 : exchange(line, question, content);
    if (answer >= 0) return answer;
  }
  return EIO;
}

static struct question ask_for(uint64_t inode, uint64_t first, uint64_t last, enum kind kind) {
  return (struct question){.inode = inode, .first = first, .pages = last - first, .kind = kind};
}

/* --- for reading */

enum state { THERE, BUSY, ABSENT, OMITTED }; /* BUSY: some of the pages are being written or evicted */

static enum state check_pages(uint64_t inode, uint64_t first, uint64_t last) {
  enum state state = THERE;
  struct walk walk = walk_over(map, inode, first, last);
  while (step(&walk)) {
    uint64_t *claimed = walk.bits, *present = walk.bits + PRESENT * WORDS;
    add_bits(walk.bits + USED * WORDS, walk.mask & get(present));
    if (get(walk.bits + LEAVING * WORDS) & walk.mask) {
      state = BUSY;
      continue;
    }
    uint64_t missing = walk.mask & ~get(present);
    if (missing & ~get(claimed) & ~get(present)) return ABSENT;
    if (missing) state = BUSY;
  }
  return walk.page < last ? ABSENT : state;
}

#define FULL_NS 1000000000LL /* for which a thread does not ask again for pages to be stored on a full disk */
#define BYPASS_PAGES 128     /* at most, in one request */
static thread_local int64_t full_until;

int is_disk_full(void) { return full_until && read_clock() < full_until; }

/* Send a request and wait, or sleep briefly if it is nullptr. Leave the call meanwhile, so the agent does not wait for it. */
static int wait_outside(const struct question *question, void *content) {
  int answer = 0;
  int depth = leave_calls();
  if (question) {
    __atomic_fetch_add(&map->misses, 1, __ATOMIC_RELAXED);
    answer = ask(question, content);
  } else {
    nap();
  }
  resume_calls(depth);
  if (answer == ENOSPC) full_until = read_clock() + FULL_NS;
  if (answer && answer != CONTENT) errno = EIO;
  return answer;
}

/* Wait until the state of the pages may have changed. Return -1 with errno EIO if they cannot be fetched. */
static int await_change(enum state state, uint64_t inode, uint64_t first, uint64_t last) {
  struct question question = ask_for(inode, first, last, state == OMITTED ? LIST : FETCH);
  return wait_outside(state == BUSY ? nullptr : &question, nullptr) ? -1 : 0;
}

/* The agent's copy of an absent page is always current, so it can be returned without going through the file. */
int read_past_disk(uint64_t inode, uint64_t start, size_t size, void *data) {
  uint64_t first = start / PAGE, last = first + size / PAGE;
  if (!map->evicts || start % PAGE || size % PAGE || !size || size > READ_PAGES * PAGE) return 0;
  for (uint64_t page = first; page < last; page++)
    if (check_pages(inode, page, page + 1) != ABSENT) return 0;
  struct question question = ask_for(inode, first, last, READ);
  int answer = wait_outside(&question, data);
  if (answer == CONTENT) return 1;
  return answer ? -1 : 0;
}

ssize_t read_absent(uint64_t inode, uint64_t start, size_t size, void *data) {
  uint64_t first = start / PAGE, most = size / PAGE < BYPASS_PAGES ? size / PAGE : BYPASS_PAGES;
  for (enum state state; (state = check_pages(inode, first, first + 1)) != THERE;) {
    uint64_t last = first + 1;
    while (last < first + most && check_pages(inode, last, last + 1) == ABSENT) last++;
    struct question question = ask_for(inode, first, last, BYPASS);
    int answer = wait_outside(state == BUSY ? nullptr : &question, data);
    if (answer == CONTENT) return (ssize_t)((last - first) * PAGE);
    if (answer) return -1;
  }
  return 0;
}

int fetch_pages(uint64_t inode, uint64_t start, uint64_t end) {
  uint64_t first = start / PAGE, last = (end + PAGE - 1) / PAGE;
  for (enum state state; (state = check_pages(inode, first, last)) != THERE;)
    if (await_change(state, inode, first, last)) return -1;
  return 0;
}

int expect_pages(uint64_t inode, uint64_t start, uint64_t end) {
  uint64_t first = start / PAGE, last = (end + PAGE - 1) / PAGE;
  if (check_pages(inode, first, last) != ABSENT) return 0;
  struct question question = ask_for(inode, first, last, EXPECT);
  int depth = leave_calls();
  int line = connect_agent(0);
  /* This waits while the socket is full: replay announces hundreds of pages at once, and each lost hint would stop it */
  if (line >= 0 && !send_question(line, &question)) connect_agent(1);
  resume_calls(depth);
  return 1;
}

void count_read(uint64_t inode) {
  if (find_extent(map, inode, 0)) __atomic_fetch_add(&map->reads, 1, __ATOMIC_RELAXED);
}

/* --- for writing: claim, call, settle */

/* Give up the claims on pages that are not present. */
static void unclaim(uint64_t inode, uint64_t first, uint64_t last) {
  for (struct walk walk = walk_over(map, inode, first, last); step(&walk);)
    drop_bits(walk.bits, walk.mask & ~get(walk.bits + PRESENT * WORDS));
}

/* Claim all of the pages that are not present, or none. */
static enum state claim(uint64_t inode, uint64_t first, uint64_t last) {
  struct walk walk = walk_over(map, inode, first, last);
  while (step(&walk)) {
    uint64_t before = walk.mask, theirs = walk.mask;
    if (!(get(walk.bits + LEAVING * WORDS) & walk.mask)) {
      before = __atomic_fetch_or(walk.bits, walk.mask, __ATOMIC_SEQ_CST);
      theirs = walk.mask & before & ~get(walk.bits + PRESENT * WORDS);
    }
    if (theirs) {
      drop_bits(walk.bits, walk.mask & ~before);
      unclaim(inode, first, walk.first);
      return BUSY;
    }
  }
  if (walk.page >= last) return THERE;
  unclaim(inode, first, walk.page);
  return OMITTED;
}

/* Only the first and last page of [start, end) can be written partially. Such a page must be fetched first. */
int claim_pages(uint64_t inode, uint64_t start, uint64_t end) {
  uint64_t first = start / PAGE, last = (end + PAGE - 1) / PAGE;
  for (;;) {
    uint64_t part = start % PAGE ? first : last - 1;
    enum state state = start % PAGE ? check_pages(inode, first, first + 1) : THERE;
    if (state == THERE && end % PAGE) state = check_pages(inode, part = last - 1, last);
    if (state == THERE) state = claim(inode, first, last);
    if (state == THERE) return 0;
    int failed = state == OMITTED ? await_change(state, inode, first, last) : await_change(state, inode, part, part + 1);
    if (failed) return -1;
  }
}

/* End the claim of [start, end): pages below `done` were written as a whole, and the others are missing as before.

   A page is marked as written only now. So a copy that the agent has made during the call never counts. */
void settle_pages(uint64_t inode, uint64_t start, uint64_t end, uint64_t done) {
  uint64_t first = start / PAGE, last = (end + PAGE - 1) / PAGE, written = done / PAGE;
  if (written < first) written = first;
  if (written > last) written = last;
  for (struct walk walk = walk_over(map, inode, first, written); step(&walk);) set_present(map, walk.bits, walk.mask);
  unclaim(inode, written, last);
  for (struct walk walk = walk_over(map, inode, first, last); step(&walk);) {
    uint64_t changed = walk.mask & get(walk.bits + PRESENT * WORDS);
    __atomic_fetch_or(walk.bits + WRITTEN * WORDS, changed, __ATOMIC_SEQ_CST);
    add_bits(walk.bits + USED * WORDS, changed);
    touch(map, walk.extent);
  }
}
