#include "session.h"

#include <stdlib.h>
#include <time.h>

thread_local struct session session;

bool report_record(const struct record *record) {
  char numbers[3][NUMBER_SIZE];
  struct timespec now;
  clock_gettime(CLOCK_REALTIME, &now);
  const struct text fields[] = {
      text_of(record->kind),
      text_of_number(now.tv_sec * 1000ULL + now.tv_nsec / 1000000, numbers[0]),
      text_of_number(record->id, numbers[1]),
      text_of_number((unsigned)record->error, numbers[2]),
      record->cut,
      record->role,
      text_of(session.client),
      record->database,
      record->name,
      record->charset,
      record->text,
  };
  return report(fields, COUNT(fields));
}

const char *setting(const char *variable) {
  const char *value = getenv(variable);
  return value ? value : "";
}
