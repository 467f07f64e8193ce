/* A start and a promotion search the folders of all databases, but only for temporary files and init forks, which are
   never deferred (RemovePgTempFiles in fd.c, ResetUnloggedRelations in reinit.c). Those searches have `base` open
   meanwhile, and run in processes without a database. Code that copies or drops a database opens its folder directly. */
#include "startup_listing.h"

#include <fcntl.h>
#include <string.h>
#include <unistd.h>

extern unsigned MyDatabaseId __attribute__((weak));

static DIR *databases; /* the folder `base`, while such a process has it open */

DIR *open_folder(const char *path, DIR *(*next)(const char *)) {
  if (databases && !strncmp(path, "base/", strlen("base/"))) {
    int fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    DIR *present = fd < 0 ? nullptr : fdopendir(fd);
    if (fd >= 0 && !present) close(fd);
    return present;
  }
  DIR *folder = next(path);
  if (&MyDatabaseId && !MyDatabaseId && !strcmp(path, "base")) databases = folder;
  return folder;
}

int closedir(DIR *folder) {
  NEXT(closedir);
  if (folder == databases) databases = nullptr;
  return next(folder);
}
