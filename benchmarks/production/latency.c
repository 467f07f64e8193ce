/* Preloaded into the servers of both sides: a flush takes FLUSH_NS longer, and connections between zones use the relay.

   The folder ZONES has symbolic links to the names of zones. The benchmark makes one for each server, named as its
   variable POD_NAME. A server makes one for each address on which it listens. */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <dlfcn.h>
#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#define NEXT(name) \
  static typeof(&name) next; \
  if (!next) next = (typeof(&name))dlsym(RTLD_NEXT, #name)
#define NAME_SIZE 512

static ssize_t flushed(ssize_t result) {
  struct timespec left = {.tv_nsec = FLUSH_NS};
  while (result >= 0 && nanosleep(&left, &left)) continue;
  return result;
}

#define FLUSH(name) \
  int name(int fd) { \
    NEXT(name); \
    return (int)flushed(next(fd)); \
  }
FLUSH(fsync)
FLUSH(fdatasync)

#define WRITE(name) \
  ssize_t name(int fd, const struct iovec *data, int count, off_t offset, int flags) { \
    NEXT(name); \
    ssize_t done = next(fd, data, count, offset, flags); \
    return flags & RWF_DSYNC ? flushed(done) : done; \
  }
WRITE(pwritev2)
WRITE(pwritev64v2)

static int read_zone(const char *link, char zone[NAME_SIZE]) {
  ssize_t size = readlink(link, zone, NAME_SIZE - 1);
  if (size > 0) zone[size] = 0;
  return size > 0;
}

/* Return whether this process has a zone, and the address is one of IPv4. Then `link` is the path for that address. */
static int locate(const struct sockaddr *address, char own[NAME_SIZE], char link[NAME_SIZE]) {
  const struct sockaddr_in *in = (const struct sockaddr_in *)address;
  const char *server = getenv("POD_NAME");
  if (!server || address->sa_family != AF_INET) return 0;
  snprintf(link, NAME_SIZE, ZONES "/%s", server);
  if (!read_zone(link, own)) return 0;
  snprintf(link, NAME_SIZE, ZONES "/%08x:%d", ntohl(in->sin_addr.s_addr), ntohs(in->sin_port));
  return 1;
}

int listen(int fd, int backlog) {
  NEXT(listen);
  char own[NAME_SIZE], link[NAME_SIZE];
  struct sockaddr_storage address;
  struct sockaddr *bound = (struct sockaddr *)&address;
  if (getsockname(fd, bound, &(socklen_t){sizeof address})) return -1;
  if (locate(bound, own, link) && symlink(own, link) && errno != EEXIST) return -1;
  return next(fd, backlog);
}

int connect(int fd, __CONST_SOCKADDR_ARG address, socklen_t size) {
  NEXT(connect);
  char own[NAME_SIZE], link[NAME_SIZE], other[NAME_SIZE];
  if (!locate(address.__sockaddr__, own, link) || !read_zone(link, other) || !strcmp(own, other))
    return next(fd, address, size);
  struct sockaddr_in relay = {AF_INET, htons(RELAY_PORT), {htonl(INADDR_LOOPBACK)}, {0}};
  if (next(fd, &relay, sizeof relay) && errno != EINPROGRESS) return -1;
  while (poll(&(struct pollfd){fd, POLLOUT, 0}, 1, -1) < 0) continue;
  return send(fd, address.__sockaddr__, sizeof relay, MSG_NOSIGNAL) == sizeof relay ? 0 : -1;
}
