/* Wraps the calls by which a database server reads and changes files. Preloaded into it, and nothing else.

   Before a call, missing pages that it reads are fetched, and those that it writes wait for space (disk_space.c) and are
   claimed (missing_pages.c). After it, the pages that it wrote are marked (write_notes.c). The map and the marks each need
   an environment variable, and cost nothing without it.

   Pitfalls: libc's functions may be called before any constructor, so everything is initialised on first use. Signal
   handlers also write, so there are no locks. Descriptors and paths are reused, so each call looks up the inode. Calls that
   libc makes internally (stdio) are not intercepted; a server may use those for small files only. */
#include "deferred_files.h"
#include "disk_space.h"
#include "missing_pages.h"
#include "shared_map.h"
#include "write_notes.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/sendfile.h>
#include <sys/uio.h>
#include <unistd.h>

/* One call on a file. `errno` stays what it was unless the call fails. */
struct call {
  int known; /* it is a regular file, and the page map or write tracking is active */
  int lazy;  /* the file may lack pages */
  struct stat info;
  uint64_t start, end; /* what was claimed for writing */
};

static struct call inspect(int fd, const char *path) {
  struct call call = {0};
  int before = errno;
  if ((notes_wanted() | has_map()) && (path || fd >= 0) && !(path ? stat(path, &call.info) : fstat(fd, &call.info)) &&
      S_ISREG(call.info.st_mode)) {
    call.known = 1;
    call.lazy = map && call.info.st_dev == map->device;
  }
  errno = before;
  return call;
}

/* Claim the pages that the call will change. Return 0, after which `settle` must follow, or -1 if the call must fail. */
static int claim(struct call *call, uint64_t start, uint64_t end) {
  int before = errno;
  call->start = start;
  call->end = end;
  if (!call->lazy) return 0;
  begin_call();
  if (claim_pages(call->info.st_ino, start, end)) {
    end_call();
    return -1;
  }
  errno = before;
  return 0;
}

/* Wait for disk space, and then claim the pages. */
static int admit(struct call *call, int fd, uint64_t start, uint64_t end) {
  return call->lazy && await_space(fd, &call->info, start, end) ? -1 : claim(call, start, end);
}

static void settle(struct call *call, uint64_t done) {
  if (!call->lazy) return;
  settle_pages(call->info.st_ino, call->start, call->end, done);
  end_call();
}

/* Round the result of a short write down to a page boundary. A full disk may accept part of a page. If the caller then wrote
   only the rest, the old page would be fetched and would overwrite the new part. So it must write the whole page again. */
static ssize_t count_whole(const struct call *call, uint64_t start, ssize_t done, size_t size) {
  if (!call->lazy || done <= 0 || (size_t)done == size) return done;
  done -= (ssize_t)((start + (uint64_t)done) % PAGE);
  if (done > 0) return done;
  errno = ENOSPC;
  return -1;
}

static size_t total(const struct iovec *data, int count) {
  size_t size = 0;
  for (int at = 0; at < count; at++) size += data[at].iov_len;
  return size;
}

/* --- reading: what is missing is fetched first */
#define HERE (-1) /* the descriptor's current file offset */

static uint64_t find_place(int fd, off_t offset) { return (uint64_t)(offset < 0 ? lseek(fd, 0, SEEK_CUR) : offset); }

/* While the map is empty, a read goes straight to the file. Return whether it must be repeated because extents were added
   to the map since `phase`. In that case the descriptor's offset is restored. */
static int is_outrun(uint64_t phase, int fd, off_t offset, ssize_t done) {
  if (done <= 0 || get(&map->phase) == phase || !inspect(fd, nullptr).lazy) return 0;
  return offset != HERE || lseek(fd, -done, SEEK_CUR) >= 0;
}

/* Where a read puts its result. With `count` 0, only the call itself can do that. */
struct buffers {
  const struct iovec *parts;
  int count;
};
#define BUFFERS(parts, count) ((struct buffers){parts, count})
#define BUFFER(data, size) BUFFERS((&(struct iovec){data, size}), 1)

static int has_whole_pages(struct buffers to, uint64_t start) {
  for (int at = 0; at < to.count; at++)
    if (to.parts[at].iov_len % PAGE) return 0;
  return to.count > 0 && !(start % PAGE);
}

/* Take each page from the file or from the agent, so that a read needs no space. Return what `preadv` would. */
static ssize_t read_on_full_disk(int fd, uint64_t inode, uint64_t start, struct buffers to) {
  NEXT(pread64);
  uint64_t at = start;
  for (const struct iovec *part = to.parts; part < to.parts + to.count; part++)
    for (size_t have = 0; have < part->iov_len;) {
      char *rest = (char *)part->iov_base + have;
      ssize_t done = read_absent(inode, at, part->iov_len - have, rest);
      if (!done) done = next(fd, rest, PAGE, (off64_t)at);
      if (done < 0) return -1;
      have += (size_t)done;
      at += (uint64_t)done;
      if (done < (ssize_t)PAGE) return (ssize_t)(at - start); /* the end of the file */
    }
  return (ssize_t)(at - start);
}

#define FROM_FILE (-2) /* the file has the pages now */

/* Return FROM_FILE, or the result of the read if it was made in another way. */
static ssize_t provide_pages(int fd, uint64_t inode, uint64_t start, size_t size, struct buffers to) {
  int may_bypass = has_whole_pages(to, start);
  if (may_bypass && is_disk_full()) return read_on_full_disk(fd, inode, start, to);
  int result = to.count == 1 ? read_past_disk(inode, start, size, to.parts->iov_base) : 0;
  if (result > 0) return (ssize_t)size;
  if (!result && !fetch_pages(inode, start, start + size)) return FROM_FILE;
  return may_bypass && is_disk_full() ? read_on_full_disk(fd, inode, start, to) : -1;
}

/* Begin a call that reads, and return what `provide_pages` does. */
static ssize_t begin_read(int fd, const struct call *call, uint64_t start, size_t size, struct buffers to) {
  int before = errno;
  begin_call();
  count_read(call->info.st_ino);
  ssize_t result = provide_pages(fd, call->info.st_ino, start, size, to);
  if (result != -1) errno = before;
  return result;
}

#define READ_INTO(buffers, name, parameters, arguments, offset, size) \
  ssize_t name parameters { \
    NEXT(name); \
    if (!has_map()) return next arguments; \
    uint64_t phase = get(&map->phase); \
    if (phase % 2) { \
      ssize_t done = next arguments; \
      if (!is_outrun(phase, fd, offset, done)) return done; \
    } \
    struct call call = inspect(fd, nullptr); \
    if (!call.lazy) return next arguments; \
    ssize_t done = begin_read(fd, &call, find_place(fd, offset), size, buffers); \
    if (done == FROM_FILE) done = next arguments; \
    end_call(); \
    return done; \
  }
#define READ(...) READ_INTO(BUFFERS(nullptr, 0), __VA_ARGS__) /* always from the file */
ssize_t __read_chk(int, void *, size_t, size_t);
ssize_t __pread_chk(int, void *, size_t, off_t, size_t);
ssize_t __pread64_chk(int, void *, size_t, off64_t, size_t);
READ(read, (int fd, void *data, size_t size), (fd, data, size), HERE, size)
READ(__read_chk, (int fd, void *data, size_t size, size_t room), (fd, data, size, room), HERE, size)
READ(readv, (int fd, const struct iovec *data, int count), (fd, data, count), HERE, total(data, count))
READ_INTO(BUFFER(data, size), pread, (int fd, void *data, size_t size, off_t offset), (fd, data, size, offset), offset, size)
READ_INTO(BUFFER(data, size), pread64, (int fd, void *data, size_t size, off64_t offset), (fd, data, size, offset), offset,
          size)
READ(__pread_chk, (int fd, void *data, size_t size, off_t offset, size_t room), (fd, data, size, offset, room), offset, size)
READ(__pread64_chk, (int fd, void *data, size_t size, off64_t offset, size_t room), (fd, data, size, offset, room), offset,
     size)
READ_INTO(BUFFERS(data, count), preadv, (int fd, const struct iovec *data, int count, off_t offset),
          (fd, data, count, offset), offset, total(data, count))
READ_INTO(BUFFERS(data, count), preadv64, (int fd, const struct iovec *data, int count, off64_t offset),
          (fd, data, count, offset), offset, total(data, count))

/* Handle a prefetch hint of the server. Return whether the agent fetches some of the pages, so that the kernel need not. */
static int expect(int fd, uint64_t start, uint64_t end) {
  if (!has_map() || get(&map->phase) % 2) return 0;
  struct call call = inspect(fd, nullptr);
  if (!call.lazy) return 0;
  begin_call();
  int is_missing = expect_pages(call.info.st_ino, start, end);
  end_call();
  return is_missing;
}

#define ADVISE(name, offset_type) \
  int name(int fd, offset_type offset, offset_type size, int advice) { \
    NEXT(name); \
    if (advice == POSIX_FADV_WILLNEED && expect(fd, (uint64_t)offset, (uint64_t)offset + (uint64_t)size)) return 0; \
    return next(fd, offset, size, advice); \
  }
ADVISE(posix_fadvise, off_t)
ADVISE(posix_fadvise64, off64_t)

/* --- writing at an explicit offset */
#define WRITE(name, data_type, size_name, size_type, offset_type, size) \
  ssize_t name(int fd, data_type data, size_type size_name, offset_type offset) { \
    NEXT(name); \
    struct call call = inspect(fd, nullptr); \
    uint64_t start = (uint64_t)offset; \
    if (admit(&call, fd, start, start + size)) return -1; \
    ssize_t done = count_whole(&call, start, next(fd, data, size_name, offset), size); \
    settle(&call, start + (done > 0 ? (uint64_t)done : 0)); \
    if (done > 0 && call.known) note_range(&call.info, start, start + (uint64_t)done); \
    return done; \
  }
WRITE(pwrite, const void *, size, size_t, off_t, size)
WRITE(pwrite64, const void *, size, size_t, off64_t, size)
WRITE(pwritev, const struct iovec *, count, int, off_t, total(data, count))
WRITE(pwritev64, const struct iovec *, count, int, off64_t, total(data, count))

/* Wait for space to allocate [offset, offset + size). If space is short, only the last byte of a long range is allocated:
   that sets the file's length, and later writes wait for their own blocks. Return the first byte to allocate, or -1. */
static off64_t choose_allocated(const struct call *call, int fd, off64_t offset, off64_t size) {
  if (!call->lazy || size <= 0) return offset;
  off64_t first = stays_sparse(fd, &call->info, (uint64_t)size) ? offset + size - 1 : offset;
  return await_space(fd, &call->info, (uint64_t)first, (uint64_t)(offset + size)) ? -1 : first;
}

/* posix_fallocate only extends the file or reserves blocks. It does not change which pages are present. */
#define FALLOCATE(name, offset_type) \
  int name(int fd, offset_type offset, offset_type size) { \
    NEXT(name); \
    struct call call = inspect(fd, nullptr); \
    offset_type first = choose_allocated(&call, fd, offset, size); \
    if (first < offset) return ENOSPC; \
    int failed = next(fd, first, offset + size - first); \
    if (call.known) note_range(&call.info, (uint64_t)offset, (uint64_t)offset + (uint64_t)size); \
    return failed; \
  }
FALLOCATE(posix_fallocate, off_t)
FALLOCATE(posix_fallocate64, off64_t)

/* Some modes zero existing data, which counts as a write. */
int fallocate64(int fd, int mode, off64_t offset, off64_t size) {
  NEXT(fallocate64);
  struct call call = inspect(fd, nullptr);
  uint64_t start = (uint64_t)offset, end = start + (uint64_t)size;
  int zeros = mode & (FALLOC_FL_PUNCH_HOLE | FALLOC_FL_ZERO_RANGE);
  off64_t first = mode & FALLOC_FL_PUNCH_HOLE ? offset : choose_allocated(&call, fd, offset, size);
  if (first < offset || (zeros && claim(&call, start, end))) return -1;
  int failed = 0;
  if (zeros && first > offset) failed = next(fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, offset, size);
  if (!failed) failed = next(fd, mode, first, offset + size - first);
  if (zeros) settle(&call, failed ? 0 : end);
  if (call.known) note_range(&call.info, start, end);
  return failed;
}

/* --- truncation: data beyond the new end is gone, and reads as zeros if the file grows again */
static uint64_t find_end(const struct call *call) { return ((uint64_t)call->info.st_size + PAGE - 1) / PAGE * PAGE; }

/* Claim all pages beyond `size`. Repeat if the file has grown during the wait, since its new pages may have been evicted. */
static int claim_tail(struct call *call, int fd, const char *path, uint64_t size) {
  for (;;) {
    if (claim(call, size, find_end(call))) return -1;
    struct call now = call->lazy ? inspect(fd, path) : *call;
    if (find_end(&now) <= call->end) return 0;
    settle(call, 0);
    *call = now;
  }
}

static void note_new_end(const struct stat *file, uint64_t size) {
  uint64_t before = (uint64_t)file->st_size;
  if (size < before) note_range(file, size, before);
  if (size > before) note_range(file, size - 1, size); /* a capture that examines the file finds the other new pages */
}

#define TRUNCATE(name, type, fd, path, offset_type) \
  int name(type file, offset_type size) { \
    NEXT(name); \
    if (provide_file(path)) return -1; \
    struct call call = inspect(fd, path); \
    if (claim_tail(&call, fd, path, (uint64_t)size)) return -1; \
    int failed = next(file, size); \
    settle(&call, failed ? 0 : call.end); \
    if (!failed && call.known) note_new_end(&call.info, (uint64_t)size); \
    return failed; \
  }
TRUNCATE(ftruncate, int, file, nullptr, off_t)
TRUNCATE(ftruncate64, int, file, nullptr, off64_t)
TRUNCATE(truncate, const char *, -1, file, off_t)
TRUNCATE(truncate64, const char *, -1, file, off64_t)

/* A file in the map has a second link, the agent's. So it keeps its inode and its pages until the agent finds it unused. */
int unlink(const char *path) {
  NEXT(unlink);
  if (!has_map()) return next(path);
  if (prepare_deletion(path)) return -1;
  struct call call = inspect(-1, path);
  int failed = next(path);
  if (!failed && call.lazy && call.info.st_nlink > 1) report_deletion(&call.info);
  return failed;
}

/* --- writing at the current offset, as for small files and copies: the whole file counts as changed */
static uint64_t find_written_place(const struct call *call, int fd) {
  uint64_t place = find_place(fd, HERE);
  uint64_t end = (uint64_t)call->info.st_size;
  return place != end && fcntl(fd, F_GETFL) & O_APPEND ? end : place;
}

/* As `count_whole`, and move the file offset back. An append meets no missing page, and must not repeat any bytes. */
static ssize_t count_whole_here(const struct call *call, int fd, ssize_t written) {
  if (call->start >= (uint64_t)call->info.st_size) return written;
  ssize_t done = count_whole(call, call->start, written, call->end - call->start);
  if (done != written) lseek(fd, (off_t)call->start + (done > 0 ? done : 0), SEEK_SET);
  return done;
}

#define WRITE_HERE(name, parameters, arguments, size) \
  ssize_t name parameters { \
    NEXT(name); \
    struct call call = inspect(fd, nullptr); \
    uint64_t start = call.lazy ? find_written_place(&call, fd) : 0; \
    if (admit(&call, fd, start, start + size)) return -1; \
    ssize_t written = next arguments; \
    ssize_t done = count_whole_here(&call, fd, written); \
    settle(&call, start + (done > 0 ? (uint64_t)done : 0)); \
    if (written > 0 && call.known) note_whole(&call.info); \
    return done; \
  }
WRITE_HERE(write, (int fd, const void *data, size_t size), (fd, data, size), size)
WRITE_HERE(writev, (int fd, const struct iovec *data, int count), (fd, data, count), total(data, count))

#define LONGEST_COPY ((size_t)1 << 20) /* every caller repeats a short copy */

static void advance(int fd, off64_t *offset, ssize_t done) {
  if (offset) *offset += done;
  else lseek(fd, done, SEEK_CUR);
}

/* Emulated by a read and a write, so that neither range has to stay on the disk during a wait for the other. */
ssize_t copy_file_range(int from, off64_t *from_offset, int to, off64_t *to_offset, size_t size, unsigned flags) {
  NEXT(copy_file_range);
  if (!size || !inspect(from, nullptr).known || !inspect(to, nullptr).known) return next(from, from_offset, to, to_offset, size, flags);
  if (size > LONGEST_COPY) size = LONGEST_COPY;
  void *data = malloc(size);
  if (!data) return -1;
  ssize_t done = pread64(from, data, size, (off64_t)find_place(from, from_offset ? *from_offset : HERE));
  if (done > 0) done = pwrite64(to, data, (size_t)done, (off64_t)find_place(to, to_offset ? *to_offset : HERE));
  if (done > 0) {
    advance(from, from_offset, done);
    advance(to, to_offset, done);
  }
  free(data);
  return done;
}

/* sendfile and splice fail with EINVAL on files, as on some file systems. A server then falls back to read and write. */
static int refuse_files(int from, int to) {
  int is_refused = inspect(from, nullptr).known || inspect(to, nullptr).known;
  if (is_refused) errno = EINVAL;
  return is_refused;
}

ssize_t sendfile64(int to, int from, off64_t *offset, size_t size) {
  NEXT(sendfile64);
  return refuse_files(from, to) ? -1 : next(to, from, offset, size);
}

ssize_t splice(int from, off64_t *from_offset, int to, off64_t *to_offset, size_t size, unsigned flags) {
  NEXT(splice);
  return refuse_files(from, to) ? -1 : next(from, from_offset, to, to_offset, size, flags);
}

/* --- new files: one may have the inode, and even the path, of a file that was deleted. A server opens files that exist
   with O_CREAT, too; those are not empty. With O_TRUNC they are truncated here, where their pages are claimed for it. */
static int finish_open(int fd, int truncates) {
  struct call call = inspect(fd, nullptr);
  if (truncates && call.known && call.info.st_size && ftruncate64(fd, 0)) {
    int cause = errno;
    close(fd);
    errno = cause;
    return -1;
  }
  if (call.known && (truncates || !call.info.st_size)) note_whole(&call.info);
  return fd;
}

#define OPEN(name) \
  int name(const char *path, int flags, ...) { \
    NEXT(name); \
    TAKE_MODE(mode, flags); \
    if (provide_file(path)) return -1; \
    if (!(flags & (O_CREAT | O_TRUNC)) || !(notes_wanted() | has_map())) return next(path, flags, mode); \
    return finish_open(next(path, flags & ~O_TRUNC, mode), flags & O_TRUNC); \
  }
OPEN(open)
OPEN(open64)
