/* Lets the members of borealis_dba end the prepared transactions of other roles (docs/design/security.md#the-dba-role).

   PostgreSQL allows that only to the owner and to superusers (LockGXact, twophase.c). Becoming the owner takes a GRANT,
   which needs a transaction ID, and a forgotten prepared transaction is the usual reason that there are none left.

   Invariant: only COMMIT PREPARED and ROLLBACK PREPARED run as the superuser. Neither runs a user's code: deferred
   triggers have fired at PREPARE TRANSACTION. After an error, the abort of the (sub)transaction restores the user. */
#include "preload.h"

#include <string.h>

#include "dba.h"
#include "local_commits.h"
#include "write_protection.h"

#define SUPERUSER 10          /* BOOTSTRAP_SUPERUSERID */
#define LOCAL_USERID_CHANGE 1 /* SECURITY_LOCAL_USERID_CHANGE (miscadmin.h) */

typedef void process_utility(void *plan, const char *text, bool read_only, int context, void *parameters,
                             void *environment, void *receiver, void *completion); /* tcop/utility.h */

extern process_utility *ProcessUtility_hook __attribute__((weak));
process_utility standard_ProcessUtility __attribute__((weak));
int CreateCommandTag(void *plan) __attribute__((weak));
const char *GetCommandTagName(int tag) __attribute__((weak));
uint32_t GetUserId(void) __attribute__((weak));
void GetUserIdAndSecContext(uint32_t *user, int *security) __attribute__((weak));
void SetUserIdAndSecContext(uint32_t user, int security) __attribute__((weak));

static bool ends_prepared(void *plan) {
  const char *command = GetCommandTagName(CreateCommandTag(plan));
  return !strcmp(command, "COMMIT PREPARED") || !strcmp(command, "ROLLBACK PREPARED");
}

static void run_utility(void *plan, const char *text, bool read_only, int context, void *parameters, void *environment,
                        void *receiver, void *completion) {
  uint32_t user = 0;
  int security = 0;
  const bool is_ending = ends_prepared(plan);
  const bool as_superuser = is_ending && is_dba(GetUserId());
  if (as_superuser) {
    GetUserIdAndSecContext(&user, &security);
    SetUserIdAndSecContext(SUPERUSER, security | LOCAL_USERID_CHANGE);
  }
  protect_from_writes();
  standard_ProcessUtility(plan, text, read_only, context, parameters, environment, receiver, completion);
  if (as_superuser) SetUserIdAndSecContext(user, security);
  if (is_ending) note_prepared_end();
}

/* Extensions are loaded later, so their hooks run around this one, as the user. Other programs have no such hook. */
__attribute__((constructor)) static void install_utility_hook(void) {
  if (&ProcessUtility_hook) ProcessUtility_hook = run_utility;
}
