/* Refuses clients while the instance could give them old data, and keeps connections free for administrators. */
#include "preload.h"

#include "dba.h"
#include "errors.h"
#include "internals.h"
#include "lease.h"
#include "local_commits.h"

#define CANNOT_CONNECT_NOW (5 | 7 << 6 | ('P' - '0') << 12 | 0 << 18 | 3 << 24) /* MAKE_SQLSTATE of 57P03 */
#define TOO_MANY_CONNECTIONS (5 | 3 << 6 | 3 << 12)                            /* and of 53300 */
#define PRE_COMMIT 5 /* XACT_EVENT_PRE_COMMIT (access/xact.h) */
#define RESERVED 3   /* postgres/settings.py */

extern void (*ClientAuthentication_hook)(void *port, int status) __attribute__((weak));
extern int ReservedBackends __attribute__((weak));    /* superuser_reserved_connections; only PostgreSQL 15 has this name */
bool HaveNFreeProcs(int count) __attribute__((weak)); /* and this signature */
extern bool am_walsender __attribute__((weak));
void RegisterXactCallback(void (*callback)(int event, void *argument), void *argument) __attribute__((weak));
uint32_t GetAuthenticatedUserId(void) __attribute__((weak));

/* The error is that of a PostgreSQL which is starting up, so a driver that has several hosts tries the next one.
   A wrong password gets this error too: its change may not be replayed yet. */
static void refuse_unless_admitted(void) {
  enum refusal refusal = serves_user() ? judge_client() : NO_REFUSAL;
  if (!refusal || !errstart(FATAL, nullptr)) return;
  errcode(CANNOT_CONNECT_NOW);
  errmsg("the database system is starting up");
  if (refusal == STARTING) errdetail("This instance has not caught up with the volume yet.");
  else errdetail("This instance is no longer the writer, and waits for the operator to move the writer endpoint.");
  errfinish(__FILE__, __LINE__, __func__);
}

/* The user is known only at the end of the session's first transaction, which is that of the login (InitPostgres). */
static void refuse_unless_dba(int event, void *) {
  static bool is_checked;
  if (event != PRE_COMMIT || is_checked) return;
  is_checked = true;
  if (is_dba(GetAuthenticatedUserId()) || !errstart(FATAL, nullptr)) return;
  errcode(TOO_MANY_CONNECTIONS);
  errmsg("remaining connection slots are reserved for roles with privileges of the \"" DBA "\" role");
  errfinish(__FILE__, __LINE__, __func__);
}

/* Later versions have the parameter reserved_connections. */
static bool takes_reserved_connection(void) {
  return &ReservedBackends && !am_walsender && serves_user() && !HaveNFreeProcs(ReservedBackends + RESERVED);
}

static void check_login(void *port [[maybe_unused]], int status [[maybe_unused]]) {
  refuse_unless_admitted();
  watch_local_commits();
  if (takes_reserved_connection()) RegisterXactCallback(refuse_unless_dba, nullptr);
}

/* Extensions are loaded later, and call the hook that they find. Other programs load the library too, and have none. */
__attribute__((constructor)) static void install_hook(void) {
  if (&ClientAuthentication_hook) ClientAuthentication_hook = check_login;
}
