#include "questions.h"

#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "adjustments.h"
#include "innodb.h"
#include "session.h"
#include "words.h"

/* `SessionFact` in questions.py */
enum { LAX = 1, HAS_SET_INSERT_ID = 2, ALTERS_DATABASE = 4, ALTERS_ALL = 8, ALTERS_BY_COPY = 16 };
enum { REMEMBERED = 64 << 10 };

static thread_local int gatekeeper = -1;
static thread_local char *definitions; /* NULL, or REMEMBERED bytes; a zero byte precedes each statement */
static thread_local size_t definitions_size;

static bool may_alter(struct thread *thread, const char *database) {
  return mysqld_lacks_access && !mysqld_lacks_access(thread, ALTER_PRIVILEGE, database, nullptr, nullptr, true, true);
}

static unsigned list_facts(struct thread *thread, const char *database) {
  unsigned facts = 0;
  if (!*innodb_strict_mode(thread)) facts |= LAX;
  if (session.has_set_insert_id) facts |= HAS_SET_INSERT_ID;
  if (*database && may_alter(thread, database)) facts |= ALTERS_DATABASE;
  if (may_alter(thread, nullptr)) facts |= ALTERS_ALL;
  if (alters_by_copy(thread)) facts |= ALTERS_BY_COPY;
  return facts;
}

bool ask_gatekeeper(struct thread *thread, struct text topic, unsigned long id, struct text query,
                    char answer[ANSWER_SIZE]) {
  char numbers[3][NUMBER_SIZE], name[NAME_SIZE];
  const struct text database = database_name(thread, name);
  const struct text question[] = {
      topic,
      text_of_number(id, numbers[0]),
      database,
      query_charset(thread),
      text_of_number(read_sql_mode(thread), numbers[1]),
      text_of_number(list_facts(thread, name), numbers[2]),
      {definitions, definitions_size},
      query,
  };
  hang_up();
  gatekeeper = call_gatekeeper();
  return gatekeeper >= 0 && ask(gatekeeper, question, COUNT(question), answer);
}

void hang_up(void) {
  if (gatekeeper >= 0) close(gatekeeper);
  gatekeeper = -1;
}

void remember_definition(struct text query) {
  struct text rest = query;
  const bool is_temporary = creates_temporary_table(query);
  if (!definitions && is_temporary) definitions = malloc(REMEMBERED);
  if (!definitions || !(is_temporary || take_word(&rest, "alter"))) return;
  const size_t size = query.size < REMEMBERED / 2 ? query.size : REMEMBERED / 2 - 1;
  if (definitions_size + 1 + size > REMEMBERED) {
    memmove(definitions, definitions + definitions_size - REMEMBERED / 2, REMEMBERED / 2);
    definitions_size = REMEMBERED / 2;
  }
  definitions[definitions_size++] = 0;
  memcpy(definitions + definitions_size, query.bytes, size);
  definitions_size += size;
}

void forget_definitions(void) {
  free(definitions);
  definitions = nullptr;
  definitions_size = 0;
}
