/* The role that has a DBA's privileges (docs/design/security.md#the-dba-role). */
#ifndef BOREALIS_DBA_H
#define BOREALIS_DBA_H
#include "preload.h"

#define DBA "borealis_dba" /* contract/names.py */

uint32_t get_role_oid(const char *name, bool missing_ok) __attribute__((weak));
bool has_privs_of_role(uint32_t member, uint32_t role) __attribute__((weak));

/* Only in a transaction. */
static inline bool is_dba(uint32_t user) {
  uint32_t group = get_role_oid(DBA, true);
  return group && has_privs_of_role(user, group);
}
#endif
