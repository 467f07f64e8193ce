/* PostgreSQL 19 logs for decoding while it has a logical slot. A server that is promoted before it has loaded the stored
   slots would stop that, and leave a gap in their WAL. A temporary slot ends with its writer, so it is allowed. */
#include "wal_level.h"

#include <fcntl.h>
#include <libgen.h>
#include <string.h>
#include <unistd.h>

#include "errors.h"

#define NOT_IN_PREREQUISITE_STATE (5 | 5 << 6) /* MAKE_SQLSTATE of 55000 */
#define LOGICAL 2                              /* WAL_LEVEL_LOGICAL (access/xlog.h) */
#define TEMPORARY 2                            /* RS_TEMPORARY (replication/slot.h) */

struct slot_state { /* its beginning, as in slots/state_file.py */
  char head[16], name[64];
  uint32_t database, persistency;
};

extern int wal_level __attribute__((weak));
void EnsureLogicalDecodingEnabled(void) __attribute__((weak)); /* never called */

static bool may_be_lasting(const char *path) {
  struct slot_state state;
  int fd = open(path, O_RDONLY | O_CLOEXEC);
  if (fd < 0) return true;
  bool is_read = read(fd, &state, sizeof state) == sizeof state;
  close(fd);
  return !is_read || (state.database && state.persistency != TEMPORARY);
}

void require_logical_level(const char *path) {
  if (!EnsureLogicalDecodingEnabled || wal_level >= LOGICAL || !may_be_lasting(path)) return;
  unlink(path);
  char *copy = strdupa(path);
  rmdir(dirname(copy));
  errstart(ERROR, nullptr);
  errcode(NOT_IN_PREREQUISITE_STATE);
  errmsg("a logical replication slot that is not temporary requires \"wal_level\" >= \"logical\"");
  errhint("Set wal_level to logical in spec.parameters, so that the slot survives a failover.");
  errfinish(__FILE__, __LINE__, __func__);
}
