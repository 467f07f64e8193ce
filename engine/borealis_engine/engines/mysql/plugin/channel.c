#include "channel.h"

#include <arpa/inet.h>
#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <sys/un.h>
#include <unistd.h>

enum { MOST_FIELDS = 12, TIMEOUT_S = 30 }; /* the agent's own deadlines are shorter */

static struct sockaddr_un gatekeeper = {.sun_family = AF_UNIX};
static char admission[PATH_MAX];
static int reports = -1;
static pthread_mutex_t reporting = PTHREAD_MUTEX_INITIALIZER; /* pipe writes are atomic only up to 4 KiB */

struct text text_of(const char *string) { return (struct text){string, strlen(string)}; }

struct text text_of_number(unsigned long long number, char buffer[NUMBER_SIZE]) {
  return (struct text){buffer, snprintf(buffer, NUMBER_SIZE, "%llu", number)};
}

bool is_listed(const char *lines, struct text name) {
  for (const char *end, *begin = strchr(lines, '\n'); begin && (end = strchr(++begin, '\n')); begin = end)
    if (name.size && (size_t)(end - begin) == name.size && !memcmp(begin, name.bytes, name.size)) return true;
  return false;
}

static bool name_file(char *path, size_t size, const char *name) {
  const char *folder = getenv("BOREALIS_PLUGIN_FOLDER");
  return folder && (size_t)snprintf(path, size, "%s/%s", folder, name) < size;
}

bool open_channels(void) {
  char pipe[PATH_MAX];
  if (!name_file(gatekeeper.sun_path, sizeof gatekeeper.sun_path, "ddl") ||
      !name_file(admission, sizeof admission, "admission") || !name_file(pipe, sizeof pipe, "reports"))
    return false;
  reports = open(pipe, O_WRONLY | O_NONBLOCK | O_CLOEXEC); /* fails, and does not wait, if the agent does not read */
  return reports >= 0 && fcntl(reports, F_SETFL, 0) == 0;
}

static bool read_all(int from, void *into, size_t size) {
  for (char *at = into; size;) {
    ssize_t got = read(from, at, size);
    if (got < 0 && errno == EINTR) continue;
    if (got <= 0) return false;
    at += got, size -= got;
  }
  return true;
}

char *read_admission(void) {
  int file = open(admission, O_RDONLY | O_CLOEXEC); /* the agent replaces it by a rename */
  if (file < 0) return nullptr;
  struct stat about;
  char *content = fstat(file, &about) ? nullptr : calloc(about.st_size + 1, 1);
  if (content && !read_all(file, content, about.st_size)) free(content), content = nullptr;
  close(file);
  return content;
}

static int call(const struct sockaddr *address, socklen_t size) {
  const struct timeval timeout = {.tv_sec = TIMEOUT_S};
  int agent = socket(address->sa_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
  if (agent < 0) return -1;
  if (!setsockopt(agent, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout) &&
      !setsockopt(agent, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof timeout) && !connect(agent, address, size))
    return agent;
  close(agent);
  return -1;
}

int call_gatekeeper(void) { return call((const struct sockaddr *)&gatekeeper, sizeof gatekeeper); }

int call_token_checker(unsigned port) {
  struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(port), .sin_addr = {htonl(INADDR_LOOPBACK)}};
  return call((const struct sockaddr *)&address, sizeof address);
}

/* mysqld ignores SIGPIPE. */
static bool write_all(int to, struct iovec *parts, size_t count) {
  while (count) {
    ssize_t written = writev(to, parts, count);
    if (written < 0 && errno == EINTR) continue;
    if (written < 0) return false;
    for (; count && (size_t)written >= parts->iov_len; parts++, count--) written -= parts->iov_len;
    if (count) parts->iov_base = (char *)parts->iov_base + written, parts->iov_len -= written;
  }
  return true;
}

static bool write_frame(int to, const struct text *fields, size_t count) {
  assert(count <= MOST_FIELDS);
  uint32_t total = 0, sizes[MOST_FIELDS];
  struct iovec parts[1 + 2 * MOST_FIELDS] = {{&total, sizeof total}};
  for (size_t i = 0; i < count; i++) {
    sizes[i] = fields[i].size;
    total += sizeof *sizes + sizes[i];
    parts[1 + 2 * i] = (struct iovec){&sizes[i], sizeof *sizes};
    parts[2 + 2 * i] = (struct iovec){(void *)fields[i].bytes, sizes[i]};
  }
  return write_all(to, parts, 1 + 2 * count);
}

bool ask(int socket, const struct text *fields, size_t count, char answer[ANSWER_SIZE]) {
  uint32_t sizes[2]; /* of the frame, and of its text */
  if (!write_frame(socket, fields, count) || !read_all(socket, sizes, sizeof sizes)) return false;
  if (sizes[1] >= ANSWER_SIZE || !read_all(socket, answer, sizes[1])) return false;
  answer[sizes[1]] = 0;
  return true;
}

bool report(const struct text *fields, size_t count) {
  pthread_mutex_lock(&reporting);
  bool written = write_frame(reports, fields, count);
  pthread_mutex_unlock(&reporting);
  return written;
}
