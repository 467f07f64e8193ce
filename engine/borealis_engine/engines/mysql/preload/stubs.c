/* Gives a consumer that opens a stub the file that the agent builds from the volume (mysql/history/delivery.py).

   The consumer's thread writes it into a file without a name. That may be larger than the disk, as any temporary file,
   and is gone when the consumer closes it.

   mysqld also opens these files to read only their heads or sizes. Those callers are recognized by their names on the
   stack. With a mysqld that has other names, more files are built than needed, and no consumer reads a stub. */
#include "rules.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

enum { CHUNK = 64 << 10 };

static int needs_only_head(void) {
  return is_called_by((const char *const[]){"find_first_log_not_in_gtid_set", "init_gtid_sets", "show_binlogs", nullptr});
}

static int is_stub(int fd) {
  struct stat info;
  return fd >= 0 && !fstat(fd, &info) && info.st_mode & S_ISVTX;
}

static int receive_all(int line, void *data, size_t size) {
  for (size_t have = 0; have < size;) {
    ssize_t done = recv(line, (char *)data + have, size - have, 0);
    if (done == 0 || (done < 0 && errno != EINTR)) return -1;
    if (done > 0) have += (size_t)done;
  }
  return 0;
}

/* Copy the agent's chunks, each of which follows its size. Only a size of 0 says that the file is complete. */
static int copy_chunks(int line, int file, char *chunk) {
  for (off64_t at = 0;;) {
    uint32_t size;
    if (receive_all(line, &size, sizeof size) || size > CHUNK) return -1;
    if (!size) return 0;
    if (receive_all(line, chunk, size) || pwrite64(file, chunk, size, at) != size) return -1;
    at += size;
  }
}

/* Return a descriptor of the whole file with this number, or -1. */
static int open_built(uint64_t number) {
  char path[] = TEMPORARY "/built-XXXXXX";
  char *chunk = malloc(CHUNK);
  int file = mkostemp(path, O_CLOEXEC);
  int line = connect_agent(rules->files);
  int is_complete = file >= 0 && !unlink(path) && chunk && line >= 0 &&
                    send(line, &number, sizeof number, MSG_NOSIGNAL) == sizeof number && !copy_chunks(line, file, chunk);
  free(chunk);
  if (line >= 0) close(line);
  if (is_complete) return file;
  if (file >= 0) close(file);
  errno = EIO;
  return -1;
}

int open64(const char *path, int flags, ...) {
  NEXT(open64);
  TAKE_MODE(mode, flags);
  const char *name = strrchr(path, '/');
  int fd = next(path, flags, mode);
  if (!rules || !name || strncmp(name, BINLOG, strlen(BINLOG)) || !is_stub(fd) || needs_only_head()) return fd;
  close(fd);
  return open_built(strtoull(name + strlen(BINLOG), nullptr, 10));
}
