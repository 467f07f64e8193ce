/* Lets a checkpoint or restartpoint leave the dirty buffers in memory, if the agent says so
   (borealis_engine/engines/postgres/log/light_checkpoints.py; docs/design/images.md#light-checkpoints).

   The checkpointer searches `NBuffers` buffers for dirty ones (BufferSync, bufmgr.c), and each process has its own copy
   of that variable. It is 0 between two folders that each checkpoint lists, before and after that search.

   Invariant: a checkpoint writes all buffers if anything reads the files in place of them. That is so after a shutdown,
   and when a database is copied or moved. The replay of such a copy flushes the buffers itself (dbase_redo). */
#include "light_checkpoints.h"

#include <string.h>
#include <sys/statvfs.h>

#include "internals.h"
#include "pressure.h"

#define MAGIC "borealis-light-1" /* the layout of the table: change it with log/light_checkpoints.py */
#define FLUSH_NS 60000000000LL     /* between two full checkpoints on a tight disk */
#define SHORT_FLUSH_NS 5000000000LL /* the same while the volume is short of space too */
#define PG_DATABASE 1262
#define SHARE_LOCK 5

struct lock_tag { /* LOCKTAG of a relation (storage/lock.h) */
  uint32_t database, relation, unused;
  uint16_t also_unused;
  uint8_t type, method;
};

extern int NBuffers __attribute__((weak));
extern bool ExitOnAnyError __attribute__((weak)); /* the checkpointer sets it before its last checkpoint */
void *GetLockConflicts(const struct lock_tag *tag, int mode, int *count) __attribute__((weak));
bool RecoveryInProgress(void) __attribute__((weak));
void pfree(void *memory) __attribute__((weak));

static struct {
  char magic[16];
  uint64_t is_available; /* to the agent */
  uint64_t is_wanted;    /* from the agent; each checkpoint resets it, and no restartpoint does */
} *table;

__attribute__((constructor)) static void map_checkpoints(void) {
  if (&NBuffers && &ExitOnAnyError && GetLockConflicts) table = map_table("BOREALIS_CHECKPOINTS", MAGIC);
  if (table) table->is_available = 1;
}

/* PostgreSQL serves concurrent requests with one checkpoint. Both `createdb` and `movedb` (dbcommands.c) lock pg_database
   for writing before they request theirs, and keep the lock while they wait. */
static int may_copy_database(void) {
  int holders = 1;
  pfree(GetLockConflicts(&(struct lock_tag){.relation = PG_DATABASE, .method = 1}, SHARE_LOCK, &holders));
  return holders > 0;
}

/* A query fails if it must evict a dirty buffer for which neither the disk nor the volume has space. */
static int is_flush_due(int buffers, int64_t flushed_at) {
  struct statvfs disk;
  if (flushed_at && read_clock() - flushed_at < (is_volume_short() ? SHORT_FLUSH_NS : FLUSH_NS)) return 0;
  return statvfs(".", &disk) || (uint64_t)disk.f_bavail * disk.f_frsize < (uint64_t)buffers * PAGE;
}

void follow_checkpoint(const char *folder) {
  static int buffers;
  static int64_t flushed_at;
  static int is_flushing; /* still set after a failure, so that the next checkpoint is light, and succeeds */
  int begins = !strcmp(folder, "pg_logical/mappings");
  if (!table || !(begins || !strcmp(folder, "pg_wal")) || !is_process("checkpointer")) return;
  if (!buffers) buffers = NBuffers;
  int is_light = begins && __atomic_load_n(&table->is_wanted, __ATOMIC_ACQUIRE) && !ExitOnAnyError && !may_copy_database();
  if (is_flushing) flushed_at = read_clock();
  if (is_light && is_flush_due(buffers, flushed_at)) is_light = 0;
  is_flushing = begins && !is_light;
  if (begins && !RecoveryInProgress()) table->is_wanted = 0;
  NBuffers = is_light ? 0 : buffers;
}
