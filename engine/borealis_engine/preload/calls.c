/* Wraps the calls by which a database server reads and changes files. Preloaded into it, and nothing else.

   Before a call, missing pages that it reads are fetched, and those that it writes are claimed (missing_pages.c). After
   it, the pages that it wrote are noted (write_notes.c). Each of the two needs an environment variable, and costs
   nothing without it.

   Traps: libc's functions are called before any constructor, so everything is initialised on its first use. Signal
   handlers write, too: there are no locks. Descriptors and paths are used again, so each call asks for the inode. What
   libc calls inside itself (stdio) does not come here; a server may use that for small files only. */
#include "missing_pages.h"
#include "write_notes.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/sendfile.h>
#include <sys/uio.h>
#include <unistd.h>

/* One call on a file. `errno` stays what it was unless the call fails. */
struct call {
  int known; /* it is a regular file, and something here has to know of the call */
  int lazy;  /* the file may lack pages, and `finish` has to follow */
  struct stat info;
  uint64_t start, end; /* what was claimed for writing */
};

static struct call begin(int fd, const char *path) {
  struct call call = {0};
  int before = errno;
  if ((notes_wanted() | pages_missing()) && (path || fd >= 0) && !(path ? stat(path, &call.info) : fstat(fd, &call.info)) &&
      S_ISREG(call.info.st_mode)) {
    call.known = 1;
    call.lazy = may_lack_pages(&call.info);
    if (call.lazy) begin_call();
  }
  errno = before;
  return call;
}

static void finish(struct call *call) {
  if (call->lazy) end_call();
}

/* Claim what is to be written. Otherwise the call has failed. */
static int claim(struct call *call, uint64_t start, uint64_t end) {
  int before = errno;
  call->start = start, call->end = end;
  if (call->lazy && claim_pages(call->info.st_ino, start, end)) {
    finish(call);
    return -1;
  }
  errno = before;
  return 0;
}

static void settle(struct call *call, uint64_t done) {
  if (call->lazy) settle_pages(call->info.st_ino, call->start, call->end, done);
  finish(call);
}

/* Return how much of a write counts. A full disk may take a part of a page. The caller then writes the rest, for which the
   old page would be fetched and written over the new half. So the whole page is to be written again. */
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
static int fetch(struct call *call, uint64_t offset, size_t size) {
  int before = errno;
  if (call->lazy && fetch_pages(call->info.st_ino, offset, offset + size)) return -1;
  errno = before;
  return 0;
}

static uint64_t find_place(int fd, off_t offset) { return (uint64_t)(offset < 0 ? lseek(fd, 0, SEEK_CUR) : offset); }

#define HERE (-1) /* the place to which the descriptor points */
#define READ_INTO(buffer, name, parameters, arguments, offset, size) \
  ssize_t name parameters { \
    NEXT(name); \
    if (!pages_missing()) return next arguments; \
    struct call call = begin(fd, NULL); \
    ssize_t done = call.lazy && buffer ? read_past_disk(call.info.st_ino, (uint64_t)offset, size, buffer) * (ssize_t)size : 0; \
    if (!done) done = call.lazy && fetch(&call, find_place(fd, offset), size) ? -1 : next arguments; \
    finish(&call); \
    return done < 0 ? -1 : done; \
  }
#define READ(...) READ_INTO(NULL, __VA_ARGS__) /* always from the file */
ssize_t __read_chk(int, void *, size_t, size_t);
ssize_t __pread_chk(int, void *, size_t, off_t, size_t);
ssize_t __pread64_chk(int, void *, size_t, off64_t, size_t);
READ(read, (int fd, void *data, size_t size), (fd, data, size), HERE, size)
READ(__read_chk, (int fd, void *data, size_t size, size_t room), (fd, data, size, room), HERE, size)
READ(readv, (int fd, const struct iovec *data, int count), (fd, data, count), HERE, total(data, count))
READ_INTO(data, pread, (int fd, void *data, size_t size, off_t offset), (fd, data, size, offset), offset, size)
READ_INTO(data, pread64, (int fd, void *data, size_t size, off64_t offset), (fd, data, size, offset), offset, size)
READ(__pread_chk, (int fd, void *data, size_t size, off_t offset, size_t room), (fd, data, size, offset, room), offset, size)
READ(__pread64_chk, (int fd, void *data, size_t size, off64_t offset, size_t room), (fd, data, size, offset, room), offset,
     size)
READ(preadv, (int fd, const struct iovec *data, int count, off_t offset), (fd, data, count, offset), offset,
     total(data, count))
READ(preadv64, (int fd, const struct iovec *data, int count, off64_t offset), (fd, data, count, offset), offset,
     total(data, count))

/* The server says which pages it is going to read. */
#define ADVISE(name, offset_type) \
  int name(int fd, offset_type offset, offset_type size, int advice) { \
    NEXT(name); \
    if (advice == POSIX_FADV_WILLNEED && pages_missing()) { \
      struct call call = begin(fd, NULL); \
      if (call.lazy) { \
        expect_pages(call.info.st_ino, (uint64_t)offset, (uint64_t)offset + (uint64_t)size); \
        finish(&call); \
        return 0; \
      } \
    } \
    return next(fd, offset, size, advice); \
  }
ADVISE(posix_fadvise, off_t)
ADVISE(posix_fadvise64, off64_t)

/* --- writing at a place in the file. */
#define WRITE(name, data_type, size_name, size_type, offset_type, size) \
  ssize_t name(int fd, data_type data, size_type size_name, offset_type offset) { \
    NEXT(name); \
    struct call call = begin(fd, NULL); \
    uint64_t start = (uint64_t)offset; \
    if (claim(&call, start, start + size)) return -1; \
    ssize_t done = count_whole(&call, start, next(fd, data, size_name, offset), size); \
    settle(&call, start + (done > 0 ? (uint64_t)done : 0)); \
    if (done > 0 && call.known) note_range(&call.info, start, start + (uint64_t)done); \
    return done; \
  }
WRITE(pwrite, const void *, size, size_t, off_t, size)
WRITE(pwrite64, const void *, size, size_t, off64_t, size)
WRITE(pwritev, const struct iovec *, count, int, off_t, total(data, count))
WRITE(pwritev64, const struct iovec *, count, int, off64_t, total(data, count))

/* Only makes the file longer, or reserves room below pages that are there or not as before. */
#define FALLOCATE(name, offset_type) \
  int name(int fd, offset_type offset, offset_type size) { \
    NEXT(name); \
    struct call call = begin(fd, NULL); \
    int failed = next(fd, offset, size); \
    if (call.known) note_range(&call.info, (uint64_t)offset, (uint64_t)offset + (uint64_t)size); \
    finish(&call); \
    return failed; \
  }
FALLOCATE(posix_fallocate, off_t)
FALLOCATE(posix_fallocate64, off64_t)

/* With a mode, it makes zeros of what was there. */
int fallocate64(int fd, int mode, off64_t offset, off64_t size) {
  NEXT(fallocate64);
  struct call call = begin(fd, NULL);
  uint64_t start = (uint64_t)offset, end = start + (uint64_t)size;
  int zeros = mode & (FALLOC_FL_PUNCH_HOLE | FALLOC_FL_ZERO_RANGE);
  if (zeros && claim(&call, start, end)) return -1;
  int failed = next(fd, mode, offset, size);
  settle(&call, failed ? 0 : call.end);
  if (call.known) note_range(&call.info, start, end);
  return failed;
}

/* --- a new end of the file: what lies behind it is gone, and zeros come back if the file grows again */
static uint64_t find_end(const struct call *call) { return ((uint64_t)call->info.st_size + PAGE - 1) / PAGE * PAGE; }

#define TRUNCATE(name, type, fd, path, offset_type) \
  int name(type file, offset_type size) { \
    NEXT(name); \
    struct call call = begin(fd, path); \
    if (claim(&call, (uint64_t)size, find_end(&call))) return -1; \
    int failed = next(file, size); \
    settle(&call, failed ? 0 : call.end); \
    if (!failed && call.known) note_range(&call.info, (uint64_t)size, (uint64_t)call.info.st_size); \
    return failed; \
  }
TRUNCATE(ftruncate, int, file, NULL, off_t)
TRUNCATE(ftruncate64, int, file, NULL, off64_t)
TRUNCATE(truncate, const char *, -1, file, off_t)
TRUNCATE(truncate64, const char *, -1, file, off64_t)

/* The inode may soon be that of another file, which must not get pages of this one. */
int unlink(const char *path) {
  NEXT(unlink);
  if (!pages_missing()) return next(path);
  struct call call = begin(-1, path);
  if (claim(&call, 0, find_end(&call))) return -1;
  int failed = next(path);
  settle(&call, failed ? 0 : call.end);
  return failed;
}

/* --- writing where the descriptor points, as for small files and copies: the whole file counts as changed */
#define WRITE_HERE(name, parameters, arguments, size) \
  ssize_t name parameters { \
    NEXT(name); \
    struct call call = begin(fd, NULL); \
    uint64_t start = call.lazy ? find_place(fd, HERE) : 0; \
    if (claim(&call, start, start + size)) return -1; \
    ssize_t done = next arguments; \
    settle(&call, start + (done > 0 ? (uint64_t)done : 0)); \
    if (done > 0 && call.known) note_whole(&call.info); \
    return done; \
  }
WRITE_HERE(write, (int fd, const void *data, size_t size), (fd, data, size), size)
WRITE_HERE(writev, (int fd, const struct iovec *data, int count), (fd, data, count), total(data, count))

/* `cp` asks for exabytes at once, whose pages could never be looked up. Like any caller, it repeats a short copy. */
#define LONGEST_COPY ((size_t)1 << 30)

/* What is read has to be there while the copy is claimed, which may take a while. */
ssize_t copy_file_range(int from, off64_t *from_offset, int to, off64_t *to_offset, size_t size, unsigned flags) {
  NEXT(copy_file_range);
  if (size > LONGEST_COPY) size = LONGEST_COPY;
  struct call source = begin(from, NULL);
  uint64_t start = source.lazy ? find_place(from, from_offset ? *from_offset : HERE) : 0;
  ssize_t done = fetch(&source, start, size);
  if (!done) {
    struct call copy = begin(to, NULL);
    uint64_t place = copy.lazy ? find_place(to, to_offset ? *to_offset : HERE) : 0;
    done = claim(&copy, place, place + size);
    if (!done) {
      done = fetch(&source, start, size) ? -1 : next(from, from_offset, to, to_offset, size, flags);
      settle(&copy, place + (done > 0 ? (uint64_t)done : 0));
      if (done > 0 && copy.known) note_whole(&copy.info);
    }
  }
  finish(&source);
  return done;
}

/* These two are refused for files, as some file systems do. A server then reads and writes. */
static int refuse_files(int from, int to) {
  struct call source = begin(from, NULL), copy = begin(to, NULL);
  finish(&copy);
  finish(&source);
  if (source.known || copy.known) errno = EINVAL;
  return source.known || copy.known;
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
   with O_CREAT, too; those are not empty. */
static void note_new(int fd) {
  struct call call = begin(fd, NULL);
  if (call.known && call.info.st_size == 0) note_whole(&call.info);
  finish(&call);
}

#define OPEN(name) \
  int name(const char *path, int flags, ...) { \
    NEXT(name); \
    TAKE_MODE(mode, flags); \
    int fd = next(path, flags, mode); \
    if (flags & (O_CREAT | O_TRUNC) && notes_wanted()) note_new(fd); \
    return fd; \
  }
OPEN(open)
OPEN(open64)
