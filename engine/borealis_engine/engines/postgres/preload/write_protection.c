/* Keeps the transactions of clients read-only in a temporary clone (docs/design/undo.md#temporary-clones).

   default_transaction_read_only is only a default, which a session, a role or BEGIN READ WRITE overrides. So the flag is
   set again before each statement, and PostgreSQL's own checks refuse the write. */
#include "preload.h"

#include <stdlib.h>

#include "internals.h"
#include "write_protection.h"

typedef void executor_start(void *query, int flags); /* executor/executor.h */

extern executor_start *ExecutorStart_hook __attribute__((weak));
executor_start standard_ExecutorStart __attribute__((weak));
extern bool XactReadOnly __attribute__((weak));

static bool is_protected;

void protect_from_writes(void) {
  if (is_protected && !XactReadOnly && serves_user()) XactReadOnly = true;
}

static void start_executor(void *query, int flags) {
  protect_from_writes();
  standard_ExecutorStart(query, flags);
}

/* Extensions are loaded later, and call the hook that they find. Other programs have no such hook. */
__attribute__((constructor)) static void install_executor_hook(void) {
  is_protected = &ExecutorStart_hook && getenv("BOREALIS_WRITE_PROTECTED");
  if (is_protected) ExecutorStart_hook = start_executor;
}
