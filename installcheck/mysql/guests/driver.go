// What an application does with go-sql-driver, with its defaults and with the options that are usual.
package main

import (
	"database/sql"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/go-sql-driver/mysql"
)

const text, readOnly = "é😀'\\", 1290

var tls = os.Getenv("MYSQL_TLS") != ""

func main() {
	for _, options := range []string{"", "&interpolateParams=true&compress=true", "&maxAllowedPacket=0&charset=utf8mb4&time_zone='UTC'"} {
		writer := connect(os.Getenv("MYSQL_HOST")+":"+os.Getenv("MYSQL_TCP_PORT"), options)
		write(writer)
		read(connect(os.Getenv("MYSQL_READER"), options), ask(writer, "select @@gtid_executed"))
		must(writer.Exec("drop table t"))
	}
}

func connect(address, options string) *sql.DB {
	security := map[bool]string{true: "skip-verify", false: "false"}[tls]
	login := os.Getenv("MYSQL_USER") + ":" + os.Getenv("MYSQL_PWD")
	db := must(sql.Open("mysql", fmt.Sprintf("%s@tcp(%s)/driven?tls=%s%s", login, address, security, options)))
	expect(tls, ask(db, "select variable_value from performance_schema.session_status where variable_name = 'Ssl_cipher'") != "")
	return db
}

func write(db *sql.DB) {
	must(db.Exec("create table t (id serial, s varchar(9))"))
	transaction := must(db.Begin())
	insert := must(transaction.Prepare("insert into t (s) values (?)" + strings.Repeat(", (?)", 2)))
	for range 100 {
		expect(3, must(must(insert.Exec(text, text, text)).RowsAffected()))
	}
	expect(nil, transaction.Commit())
	transaction = must(db.Begin())
	must(transaction.Exec("delete from t where s = ?", text))
	expect(nil, transaction.Rollback())
}

func read(db *sql.DB, committed string) {
	expect("0", ask(db, "select wait_for_executed_gtid_set(?, 60)", committed))
	expect("300", ask(db, "select count(*) from t where s = ?", text))
	_, err := db.Exec("delete from t")
	expect(true, errors.Is(err, &mysql.MySQLError{Number: readOnly}))
}

func ask(db *sql.DB, query string, values ...any) (answer string) {
	expect(nil, db.QueryRow(query, values...).Scan(&answer))
	return answer
}

func must[T any](value T, err error) T {
	expect(nil, err)
	return value
}

func expect[T comparable](expected, found T) {
	if expected != found {
		panic(fmt.Sprintf("expected %v, found %v", expected, found))
	}
}
