// A qlog worker on database/sql and lib/pq. See doc/howto/other-languages.md#go.
// It needs Go 1.18 and lib/pq 1.10.7 or later.
//
// On Debian, run this at the top of qlog's source tree. The PG* variables must name your database.
//
//     sudo apt install -y golang-go golang-github-lib-pq-dev
//     mkdir -p ~/shop-go && cp doc/clients/go/worker.go ~/shop-go && cd ~/shop-go
//     export GO111MODULE=off GOPATH=/usr/share/gocode
//
// The last line selects Debian's lib/pq. In a module, run "go get github.com/lib/pq" instead.
// Over TCP, lib/pq demands TLS unless you set PGSSLMODE=disable.
//
// Replace handle, and start the worker with your queue. Build it, because "go run" does not pass
// SIGTERM on.
//
//     go build -o worker worker.go
//     QUEUE=purchases ./worker
//
// Run more processes for more jobs at once. Each needs two connections: one for the job, and one
// that renews its lease every second. So keep the queue's lease at 5 s or more.
// PgBouncer in transaction mode works. It needs ignore_startup_parameters = extra_float_digits,
// and your producers need binary_parameters=yes, as the worker has it. A []byte is then sent in
// binary form, so pass it only as "payload_bytes => $1".
//
// If handle commits or rolls back, the job fails, but its later statements can commit without the
// ack. To prevent that, set qlog.require_ack for the worker's role. RESET ALL fails the job too.

package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log"
	"net"
	"os"
	"os/signal"
	"regexp"
	"runtime"
	"strings"
	"syscall"
	"time"

	"github.com/lib/pq"
)

// A lost connection is not the job's fault. queue_fail takes this SQLSTATE for a conflict.
const interrupted = "40003"

var errStopped = errors.New("the worker was stopped")

var (
	queue       = setting("QUEUE", "payments")
	jobTimeout  = must(time.ParseDuration(setting("JOB_TIMEOUT", "300") + "s"))
	stopTimeout = must(time.ParseDuration(setting("STOP_TIMEOUT", "20") + "s"))
	validState  = regexp.MustCompile("^[0-9A-Z]{5}$")
	// The option sends each statement in one round trip, which PgBouncer needs.
	connector = must(pq.NewConnector("binary_parameters=yes"))
	pool      = sql.OpenDB(connector)
	// SIGTERM ends stop at once, and giveUp after stopTimeout.
	stop, _           = signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	giveUp, giveUpNow = context.WithCancel(context.Background())
)

type job struct {
	lease   int64
	id      string
	payload []byte
	schema  string // This is the schema of qlog, in case the handler changes the search path.
	server  string // This is the time at which the server started.
}

// handle does the work, which commits together with the ack. It must not commit or roll back.
func handle(ctx context.Context, tx *sql.Tx, j job) error {
	const insert = "INSERT INTO payment SELECT * FROM json_populate_record(NULL::payment, $1)"
	_, err := tx.ExecContext(ctx, insert, string(j.payload))
	return err
}

func transact(ctx context.Context, db *sql.Conn, j job) (err error) {
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("panic: %v", cause)
		}
	}()
	// This transaction can commit no row without the ack.
	if _, err = tx.Exec("SET LOCAL qlog.job_transaction = on; SET LOCAL worker.job = on"); err != nil {
		return err
	}
	if err = handle(ctx, tx, j); err != nil {
		return err
	}
	// Any ROLLBACK in the handler clears worker.job, even with AND CHAIN. Then there is no row.
	ack := "SELECT " + j.schema + ".queue_ack($1, strict => true) WHERE current_setting('worker.job') = 'on'"
	if err = tx.QueryRow(ack, j.lease).Scan(new(int)); errors.Is(err, sql.ErrNoRows) {
		return fmt.Errorf("the handler rolled back, or reset all settings: %w", err)
	} else if err != nil {
		return fmt.Errorf("the ack failed: %w", err)
	}
	return tx.Commit()
}

// lostConnection decides whose fault that is, since lib/pq hides the server's reason. It is the
// job's only if the job has outlasted a time limit of the server, and the server has not restarted.
func lostConnection(j job, elapsed time.Duration, err error) error {
	const outlasted = `SELECT name
		FROM unnest(ARRAY['idle_in_transaction_session_timeout', 'transaction_timeout']) AS name
		WHERE current_setting(name, true)::interval BETWEEN '1 ms' AND $1 * interval '1 s'
		AND pg_postmaster_start_time() = $2`
	var limit string
	if insist(outlasted, []any{elapsed.Seconds(), j.server}, &limit) {
		return &pq.Error{Code: "25P03", Message: "the job outlasted " + limit + ": " + err.Error()}
	}
	return &pq.Error{Code: interrupted, Message: err.Error()}
}

// run has the job in another goroutine, so that this one can renew its lease, or give it up.
func run(j job) error {
	db, err := pool.Conn(giveUp)
	if errors.Is(err, context.Canceled) {
		return errStopped
	} else if err != nil {
		return &pq.Error{Code: interrupted, Message: err.Error()}
	}
	defer db.Close()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel() // This ends the transaction, even if the handler ignores its context.
	done, began, deadline := make(chan error, 1), time.Now(), time.After(jobTimeout)
	go func() { done <- transact(ctx, db, j) }()
	for gone := false; !gone; {
		select {
		case err := <-done:
			// lib/pq also closes the connection after the job's own timeout or ROLLBACK.
			own := errors.Is(err, context.DeadlineExceeded) || errors.Is(err, sql.ErrNoRows)
			if err != nil && !own && sqlstate(err) != "57014" && db.PingContext(ctx) != nil {
				return lostConnection(j, time.Since(began), err)
			}
			return err
		case <-deadline:
			return &pq.Error{Code: "57014", Message: "the job timed out"}
		case <-giveUp.Done():
			return errStopped
		case <-time.After(time.Second):
			gone = insist("SELECT 1 WHERE queue_renew($1) IS NULL", []any{j.lease}, new(int))
		}
	}
	return &pq.Error{Code: "QL001", Message: "the lease is gone"}
}

func step() {
	const pop = `SELECT lease_id, message_id::text, payload, extnamespace::regnamespace::text,
		pg_postmaster_start_time()::text FROM queue_pop($1), pg_extension WHERE extname = 'qlog'`
	var j job
	if !insist(pop, []any{queue}, &j.lease, &j.id, &j.payload, &j.schema, &j.server) {
		insist("CALL queue_wait($1, '2 s')", []any{queue})
	} else if failure := run(j); errors.Is(failure, errStopped) {
		log.Printf("job %s is given back: %s", j.id, failure)
		insist("SELECT queue_release($1)", []any{j.lease}, new(int))
	} else if failure != nil {
		reason := strings.ToValidUTF8(strings.ReplaceAll(describe(failure), "\x00", ""), "?")
		log.Printf("job %s failed: %s", j.id, reason)
		values := []any{j.lease, sqlstate(failure), reason}
		insist("SELECT queue_fail($1, NULL, $2, $3)", values, new(int))
	}
}

// insist repeats a statement until it succeeds, as after a restart of the server, or until SIGTERM.
// It scans the first row into columns, and tells whether there was one.
func insist(query string, values []any, columns ...any) bool {
	for again := true; again; again = stop.Err() == nil {
		err := pool.QueryRow(query, values...).Scan(columns...)
		if err == nil || errors.Is(err, sql.ErrNoRows) {
			return err == nil
		}
		// Waiting does not cure a bad argument, or a missing queue or privilege.
		if state := sqlstate(err); strings.HasPrefix(state, "22") || strings.HasPrefix(state, "42") {
			log.Fatal(err)
		}
		log.Print("trying again: ", err)
		time.Sleep(time.Second)
	}
	return false
}

func sqlstate(err error) string {
	var server *pq.Error
	if errors.As(err, &server) && validState.MatchString(string(server.Code)) {
		return string(server.Code)
	}
	return ""
}

// describe keeps the server's text even if a wrapper hides it, because queue_fail goes by it too.
func describe(err error) string {
	var server *pq.Error
	if errors.As(err, &server) && !strings.Contains(err.Error(), server.Message) {
		return err.Error() + ": " + server.Message
	}
	return err.Error()
}

func setting(name, fallback string) string {
	if value, found := os.LookupEnv(name); found {
		return value
	}
	return fallback
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

// dialer makes connections that fail if their host falls silent.
type dialer struct{ *net.Dialer }

// DialTimeout only completes the interface, since lib/pq prefers DialContext.
func (d dialer) DialTimeout(network, address string, _ time.Duration) (net.Conn, error) {
	return d.Dial(network, address)
}

// limitSilence covers a statement on its way, during which TCP sends no keepalives.
func limitSilence(_, _ string, socket syscall.RawConn) error {
	return socket.Control(func(fd uintptr) { setUserTimeout(syscall.SetsockoptInt, fd) })
}

// The type of a socket differs on Windows, and only Linux has the option.
func setUserTimeout[Socket ~int | ~uintptr](set func(Socket, int, int, int) error, fd uintptr) {
	if tcpUserTimeout := 18; runtime.GOOS == "linux" {
		_ = set(Socket(fd), syscall.IPPROTO_TCP, tcpUserTimeout, 15000) // A Unix socket refuses it.
	}
}

func main() {
	const patience = 5 * time.Second
	connector.Dialer(dialer{&net.Dialer{Timeout: patience, KeepAlive: patience, Control: limitSilence}})
	pool.SetConnMaxLifetime(time.Minute) // No connection stays with a standby after a failover.
	go func() {
		<-stop.Done()
		time.AfterFunc(stopTimeout, giveUpNow)
	}()
	for stop.Err() == nil {
		step()
	}
}
