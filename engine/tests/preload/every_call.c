/* Makes every call that the preloaded library wraps, in threads of several processes at once.

   Its directory has the files 0, 1, ..., whose pages are missing. All bytes of page n are n + 1. All threads read file 0,
   and each one changes a file of its own. Each call meets a page that no call before it has fetched. */
#define _GNU_SOURCE
#include <assert.h>
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <sys/sendfile.h>
#include <sys/socket.h>
#include <sys/uio.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

enum { PAGE = 8192, HALF = PAGE / 2, PAGES = 64, PROCESSES = 2, THREADS = 3, NEW = 127, LOST = 63 };
#define AT(page) ((off_t)(page) * PAGE)
ssize_t __read_chk(int, void *, size_t, size_t);
ssize_t __pread_chk(int, void *, size_t, off_t, size_t);
ssize_t __pread64_chk(int, void *, size_t, off64_t, size_t);

static int all(const char *data, size_t size, int byte) { return data[0] == byte && !memcmp(data, data + 1, size - 1); }

static int has(int fd, int page, int front, int back) {
  char data[PAGE];
  return pread(fd, data, PAGE, AT(page)) == PAGE && all(data, HALF, front) && all(data + HALF, HALF, back);
}

static void reads(int fd) {
  char data[PAGE];
  struct iovec parts[] = {{data, HALF}, {data + HALF, HALF}};
  int page = 0;
#define READS(call) assert(lseek(fd, AT(++page), SEEK_SET) > 0 && call == PAGE && all(data, PAGE, page + 1))
  READS(read(fd, data, PAGE));
  READS(__read_chk(fd, data, PAGE, PAGE));
  READS(readv(fd, parts, 2));
  READS(pread(fd, data, PAGE, AT(page)));
  READS(pread64(fd, data, PAGE, AT(page)));
  READS(__pread_chk(fd, data, PAGE, AT(page), PAGE));
  READS(__pread64_chk(fd, data, PAGE, AT(page), PAGE));
  READS(preadv(fd, parts, 2, AT(page)));
  READS(preadv64(fd, parts, 2, AT(page)));
  READS(!posix_fadvise(fd, AT(page), PAGE, POSIX_FADV_WILLNEED) && read(fd, data, PAGE));
  READS(!posix_fadvise64(fd, AT(page), PAGE, POSIX_FADV_WILLNEED) && read(fd, data, PAGE));
  READS(!posix_fallocate(fd, AT(page), PAGE) && read(fd, data, PAGE));
  READS(!posix_fallocate64(fd, AT(page), PAGE) && read(fd, data, PAGE));
}

/* Half a page is written, so the other half has to come first. */
static void writes(int fd) {
  char data[HALF];
  struct iovec part = {memset(data, NEW, HALF), HALF};
  int page = 20;
#define WRITES(call) assert(lseek(fd, AT(++page), SEEK_SET) > 0 && call == HALF && has(fd, page, NEW, page + 1))
  WRITES(write(fd, data, HALF));
  WRITES(writev(fd, &part, 1));
  WRITES(pwrite(fd, data, HALF, AT(page)));
  WRITES(pwrite64(fd, data, HALF, AT(page)));
  WRITES(pwritev(fd, &part, 1, AT(page)));
  WRITES(pwritev64(fd, &part, 1, AT(page)));
  assert(copy_file_range(fd, &(off64_t){AT(30)}, fd, &(off64_t){AT(31)}, HALF, 0) == HALF && has(fd, 31, 31, 32));
  assert(!fallocate64(fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, AT(33), PAGE + HALF));
  assert(has(fd, 33, 0, 0) && has(fd, 34, 0, 35));
  assert(!fallocate64(fd, 0, AT(35), PAGE) && has(fd, 35, 36, 36));
}

/* The kernel would move the zeros of a missing page. */
static void refuses(int fd) {
  int ends[2];
  assert(!pipe(ends));
  assert(sendfile64(ends[1], fd, &(off64_t){AT(36)}, HALF) == -1 && errno == EINVAL);
  assert(splice(fd, &(off64_t){AT(36)}, ends[1], nullptr, HALF, 0) == -1 && errno == EINVAL);
  assert(!close(ends[0]) && !close(ends[1]));
}

/* What was cut off or deleted does not come back. */
static void removes(int fd, const char *path) {
  int page = 50;
#define CUTS(call) assert(--page && !call && !posix_fallocate(fd, 0, AT(PAGES)) && has(fd, page, 0, 0))
  CUTS(ftruncate(fd, AT(page)));
  CUTS(ftruncate64(fd, AT(page)));
  CUTS(truncate(path, AT(page)));
  CUTS(truncate64(path, AT(page)));
  assert(!close(fd) && !unlink(path));
  fd = open64(path, O_RDWR | O_CREAT, 0600);
  assert(!ftruncate(fd, AT(PAGES)) && has(fd, 40, 0, 0) && !close(fd));
}

static void *work(void *number) {
  char path[24], byte;
  snprintf(path, sizeof path, "%ld", (long)number);
  int shared = open("0", O_RDONLY), own = open(path, O_RDWR);
  for (int page = 0; page < LOST; page++) { /* no thread gets the answer to another one's question */
    assert(has(shared, page, page + 1, page + 1));
    assert(pread(shared, &byte, 1, AT(LOST)) == -1);
  }
  close(shared);
  reads(own);
  writes(own);
  refuses(own);
  removes(own, path);
  return nullptr;
}

/* A socket that is not the clients' port works as without the library. test_handover.py covers that port. */
static void accepts(void) {
  struct sockaddr_un place = {.sun_family = AF_UNIX, .sun_path = "listener"};
  int listener = socket(AF_UNIX, SOCK_STREAM, 0), client = socket(AF_UNIX, SOCK_STREAM, 0);
  assert(!bind(listener, (struct sockaddr *)&place, sizeof place) && !listen(listener, 1));
  assert(!connect(client, (struct sockaddr *)&place, sizeof place) && send(client, "x", 1, 0) == 1);
  char byte;
  int served = accept(listener, nullptr, nullptr);
  assert(read(served, &byte, 1) == 1 && byte == 'x');
  assert(!close(served) && !close(client) && !close(listener));
}

static int count_descriptors(void) {
  int count = 0;
  DIR *folder = opendir("/proc/self/fd");
  while (readdir(folder)) count++;
  closedir(folder);
  return count;
}

static int work_in_threads(long first) {
  pthread_t threads[THREADS];
  int before = count_descriptors();
  for (long at = 1; at < THREADS; at++) assert(!pthread_create(&threads[at], nullptr, work, (void *)(first + at)));
  work((void *)first);
  for (int at = 1; at < THREADS; at++) assert(!pthread_join(threads[at], nullptr));
  assert(count_descriptors() == before);
  return 0;
}

int main(void) {
  int status;
  accepts();
  assert(has(open("0", O_RDONLY), 0, 1, 1)); /* the children inherit a connection to the agent */
  for (int at = 0; at < PROCESSES; at++)
    if (!fork()) return work_in_threads(1 + at * THREADS);
  for (int at = 0; at < PROCESSES; at++) assert(wait(&status) > 0 && status == 0);
  return 0;
}
