/* Maps the tables that the agent shares with a server, and aborts the process if that fails. Finds the paths of open files. */
#include "preload.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

/* The functions below make system calls directly where libc's would lead back into the wrappers of the layers above. */

void die(const char *reason) {
  static const char lead[] = "PANIC:  XX000: borealis cannot follow the files: ";
  struct iovec text[] = {{(void *)lead, sizeof lead - 1}, {(void *)reason, strlen(reason)}, {"\n", 1}};
  syscall(SYS_writev, STDERR_FILENO, text, 3);
  abort();
}

int find_path(int fd, char path[PATH_MAX]) {
  char link[32];
  snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
  ssize_t size = readlink(link, path, PATH_MAX - 1);
  path[size < 0 ? 0 : size] = 0;
  return size < 0 ? -1 : 0;
}

void *map_table(const char *variable, const char *magic) {
  const char *file = getenv(variable);
  struct stat info;
  if (!file) return nullptr;
  int fd = (int)syscall(SYS_openat, AT_FDCWD, file, O_RDWR | O_CLOEXEC);
  if (fd < 0 || fstat(fd, &info)) die(strerror(errno));
  void *found = mmap(nullptr, (size_t)info.st_size, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
  if (found == MAP_FAILED) die(strerror(errno));
  close(fd);
  if (memcmp(found, magic, 16)) die("a table has another layout");
  return found;
}
