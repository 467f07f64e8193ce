/* Maps the table that is shared with the agent, and provides functions that the library's other files share. */
#include "rules.h"

#include <errno.h>
#include <execinfo.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/un.h>
#include <unistd.h>

#define MAGIC "borealis-mysql-4" /* the layout of the table: change it with rules.py */

enum { DEPTH = 48 }; /* of the stack that is searched */

struct rules *rules;

/* The priority lets the other constructors see `rules`. */
__attribute__((constructor(101))) static void map_rules(void) {
  rules = map_table("BOREALIS_MYSQL_RULES", MAGIC);
  if (rules) __atomic_fetch_add(&rules->users, 1, __ATOMIC_RELAXED);
}

int connect_agent(const char path[SOCKET_PATH_SIZE]) {
  struct sockaddr_un address = {.sun_family = AF_UNIX};
  memcpy(address.sun_path, path, sizeof address.sun_path);
  int line = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
  while (line >= 0 && connect(line, (struct sockaddr *)&address, sizeof address)) {
    if (errno == EINTR) continue;
    close(line);
    return -1;
  }
  return line;
}

int is_called_by(const char *const *callers) {
  void *frames[DEPTH];
  Dl_info found;
  int before = errno;
  int is_found = 0;
  for (int frame = 0, count = backtrace(frames, DEPTH); frame < count && !is_found; frame++)
    if (dladdr(frames[frame], &found) && found.dli_sname)
      for (const char *const *caller = callers; *caller; caller++) is_found |= strstr(found.dli_sname, *caller) != nullptr;
  errno = before;
  return is_found;
}

/* No handler of mysqld runs, so no other thread answers a client. */
void end_server(const char *reason) {
  syscall(SYS_write, STDERR_FILENO, reason, strlen(reason));
  _exit(1);
}
