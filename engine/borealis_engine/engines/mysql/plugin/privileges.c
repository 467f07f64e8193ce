#include "privileges.h"

#include "session.h"
#include "words.h"

static thread_local void *lifted; /* the security context whose restrictions are suspended and kept in `saved`, or nullptr */
static thread_local struct restrictions saved;

static bool is_supported(void) {
  return mysqld_create_restrictions && mysqld_destroy_restrictions && mysqld_get_restrictions && mysqld_set_restrictions;
}

bool administers_accounts(struct thread *thread) {
  void *rights = nullptr;
  unsigned privileges = 0;
  if (!is_supported() || mysqld_rights(thread, &rights)) return true;
  struct restrictions unused;
  mysqld_create_restrictions(&unused);
  mysqld_get_restrictions(rights, nullptr, &privileges, &unused);
  mysqld_destroy_restrictions(&unused);
  return privileges & CREATE_USER_PRIVILEGE;
}

void lift_restrictions(struct thread *thread) {
  void *rights = nullptr;
  unsigned privileges = 0;
  if (!is_supported() || mysqld_rights(thread, &rights)) return;
  struct restrictions none;
  mysqld_create_restrictions(&none);
  mysqld_create_restrictions(&saved);
  mysqld_get_restrictions(lifted = rights, nullptr, &privileges, &saved);
  if (privileges & CREATE_USER_PRIVILEGE) mysqld_set_restrictions(rights, &none);
  else forget_restrictions();
  mysqld_destroy_restrictions(&none);
}

int on_parsed(struct thread *thread, struct text query) {
  if (take_word(&query, "set") && take_word(&query, "password") && is_listed("\nset_password\n", command_name(thread)))
    lift_restrictions(thread);
  return 0;
}

void restore_restrictions(struct thread *thread) {
  void *rights = nullptr;
  if (!lifted) return;
  /* A different security context means that a stored program has ended. Its definer's is reloaded at the next call. */
  if (!mysqld_rights(thread, &rights) && rights == lifted) mysqld_set_restrictions(rights, &saved);
  forget_restrictions();
}

void forget_restrictions(void) {
  if (lifted) mysqld_destroy_restrictions(&saved);
  lifted = nullptr;
}
