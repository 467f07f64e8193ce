/* Maps the table of the rules, and ends a server that cannot keep them. */
#include "rules.h"

#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#define MAGIC "borealis-mysql-2" /* the layout of the table: change it with rules.py */

struct rules *rules;

__attribute__((constructor)) static void map_rules(void) {
  rules = map_table("BOREALIS_MYSQL_RULES", MAGIC);
  if (rules) __atomic_fetch_add(&rules->users, 1, __ATOMIC_RELAXED);
}

/* No handler of mysqld runs, so no other thread answers a client. */
void end_server(const char *reason) {
  syscall(SYS_write, STDERR_FILENO, reason, strlen(reason));
  _exit(1);
}
