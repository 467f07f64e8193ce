#include "logins.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "privileges.h"
#include "session.h"

enum { LONGEST_TOKEN = 1 << 16, RESERVED_CONNECTIONS = 3 };

static const char *agent; /* the name of its account */
static bool audited;

void configure_logins(void) {
  agent = setting("BOREALIS_PLUGIN_AGENT");
  audited = *setting("BOREALIS_PLUGIN_AUDIT");
}

static int refuse(const char *reason) {
  snprintf(session.verdict, sizeof session.verdict, "-%s", reason);
  return LOGIN_REFUSED;
}

static int check_token(struct client *client, struct text role, unsigned port) {
  unsigned char *packet;
  int size = client->read(client, &packet); /* only this asks the client for its token */
  if (size < 0) return LOGIN_BROKEN;
  if (size > LONGEST_TOKEN) return refuse("the token is longer than 64 KiB");
  const struct text question[] = {role, {(char *)packet, size ? strnlen((char *)packet, size) : 0}};
  int checker = call_token_checker(port);
  bool answered = checker >= 0 && ask(checker, question, COUNT(question), session.verdict);
  if (checker >= 0) close(checker);
  if (!answered) return refuse("the agent has not answered the check of the token");
  return session.verdict[0] == '+' ? LOGIN_ACCEPTED : LOGIN_REFUSED;
}

int authenticate_by_token(struct client *client, struct login *login) {
  const struct text role = {login->user, login->user ? login->user_size : 0};
  login->password_used = 1;
  if (mysqld_transport(mysqld_thread()) != OVER_TLS) {
    mysqld_raise(TLS_REQUIRED, "This user logs in by a token, which needs TLS: connect with --ssl-mode=VERIFY_CA", 0);
    return LOGIN_REFUSED;
  }
  char *admission = read_admission(); /* the port, and then the roles */
  bool mapped = admission && is_listed(admission, role);
  unsigned port = mapped ? strtoul(admission, nullptr, 10) : 0;
  free(admission);
  if (!mapped) return refuse("no entry of spec.iam.roleMappings names this role");
  return port ? check_token(client, role, port) : refuse("tokens cannot be checked on this instance");
}

static bool equals(struct text text, const char *string) {
  return text.size && text.size == strlen(string) && !memcmp(text.bytes, string, text.size);
}

/* Reject a password login of a token-only role. Return the error, or 0. It does not reveal if the password was right. */
static int bar_password(const struct connection_event *event) {
  if (session.verdict[0] == '+') return 0;
  char *admission = read_admission();
  bool barred = !admission || is_listed(admission, event->user) || is_listed(admission, event->account);
  if (barred) refuse(admission ? "this role takes only tokens" : "the list of roles that take tokens cannot be read");
  free(admission);
  if (!barred) return 0;
  char message[3 * NAME_SIZE];
  snprintf(message, sizeof message, "Access denied for user '%s'@'%s' (using password: YES)", session.role, session.client);
  mysqld_raise(ACCESS_DENIED, message, 0);
  return ACCESS_DENIED;
}

/* Reserve the last connections for administrators. The privileges for mysqld's own reserved connection would also bypass
   read_only, or take that connection from the agent. */
static int bar_excess(const struct connection_event *event) {
  if (event->step != CONNECTED || !&mysqld_connections || !&mysqld_max_connections) return 0;
  unsigned open = __atomic_load_n(&mysqld_connections, __ATOMIC_RELAXED); /* this one included */
  if (open + RESERVED_CONNECTIONS <= mysqld_max_connections || administers_accounts(mysqld_thread())) return 0;
  mysqld_raise(TOO_MANY_CONNECTIONS, "Too many connections", 0);
  return TOO_MANY_CONNECTIONS;
}

static void end_login(const struct connection_event *event) {
  if (session.logged_in && audited && !session.of_agent)
    report_record(&(struct record){.kind = "logout", .id = event->id}); /* nothing can stop a logout */
  session.logged_in = session.of_agent = false;
}

static void keep(char copy[NAME_SIZE], struct text text) {
  snprintf(copy, NAME_SIZE, "%.*s", (int)text.size, text.size ? text.bytes : "");
}

static int begin_login(const struct connection_event *event) {
  keep(session.role, event->user);
  keep(session.client, event->address.size ? event->address : event->host);
  session.of_agent = event->transport == OVER_UNIX_SOCKET && equals(event->user, agent);
  int error = event->error || session.of_agent ? event->error : bar_password(event);
  if (!error && !session.of_agent) error = bar_excess(event);
  bool probe = error && !event->user.size && error != ACCESS_DENIED; /* the client left before sending a user name */
  if ((audited && !session.of_agent && !probe) || error == TLS_REQUIRED) {
    const struct record record = {
        .kind = "login", .id = event->id, .error = error, .role = text_of(session.role), .database = event->database,
        .name = event->transport == OVER_TLS ? TEXT("TLS") : TEXT(""), .text = text_of(session.verdict),
    };
    if (!report_record(&record) && !error) mysqld_raise(error = ACCESS_DENIED, "The login cannot be recorded", 0);
  }
  session.logged_in = !error;
  session.of_agent &= !error;
  session.verdict[0] = 0;
  return error != event->error;
}

int on_connection(const struct connection_event *event) {
  if (event->step == CONNECTING) {
    session = (struct session){0};
    return 0;
  }
  end_login(event);
  return event->step == DISCONNECTED ? 0 : begin_login(event);
}
