/* Refuses clients until the instance has caught up with the volume.

   The error is that of a PostgreSQL which is starting up, so a driver that has several hosts tries the next one. */
#include "preload.h"

#include <stdbool.h>

#include "internals.h"
#include "lease.h"

#define FATAL 22 /* utils/elog.h */
#define CANNOT_CONNECT_NOW (5 | 7 << 6 | ('P' - '0') << 12 | 0 << 18 | 3 << 24) /* MAKE_SQLSTATE of 57P03 */

extern void (*ClientAuthentication_hook)(void *port, int status) __attribute__((weak));
bool errstart(int level, const char *domain) __attribute__((weak));
int errcode(int code) __attribute__((weak));
int errmsg(const char *format, ...) __attribute__((weak));
int errdetail(const char *format, ...) __attribute__((weak));
void errfinish(const char *file, int line, const char *function) __attribute__((weak));

/* A wrong password gets this error too: its change may not be replayed yet. */
static void refuse_while_starting(void *port __attribute__((unused)), int status __attribute__((unused))) {
  if (!is_starting() || !serves_user() || !errstart(FATAL, NULL)) return;
  errcode(CANNOT_CONNECT_NOW);
  errmsg("the database system is starting up");
  errdetail("This instance has not caught up with the volume yet.");
  errfinish(__FILE__, __LINE__, __func__);
}

/* Extensions are loaded later, and call the hook that they find. Other programs load the library too, and have none. */
__attribute__((constructor)) static void install_hook(void) {
  if (&ClientAuthentication_hook) ClientAuthentication_hook = refuse_while_starting;
}
