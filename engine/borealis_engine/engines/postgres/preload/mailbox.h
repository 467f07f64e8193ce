/* While commits use the mailbox, the log writer's walsender sleeps between sends (naps), so `confirmed_lsn` is up to two
   naps old. */
#ifndef BOREALIS_MAILBOX_H
#define BOREALIS_MAILBOX_H
#include "preload.h"

#pragma GCC visibility push(hidden)
void hurry_walsender(void);                     /* call it before a wait for `confirmed_lsn`: it ends the naps for a while */
void sleep_ms(long milliseconds);               /* one step of such a wait */
void nap_after(const void *sent, size_t size); /* call it after each `send` */
/* Post a commit that is flushed up to `end`. Return whether it became durable soon, and before any cancel. */
int await_mailbox(uint64_t end);
#pragma GCC visibility pop
#endif
