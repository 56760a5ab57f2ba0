//go:build system || soak

package servicetest

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/cmd/effectd/internal/pgbouncertest"
	"github.com/effectd/effectd/cmd/effectd/internal/queuetest"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// holdTransaction runs SQL that starts a transaction, and returns a function that commits it.
func (s *outboxSetup) holdTransaction(statements string) (commit func()) {
	s.t.Helper()
	cmd := s.postgres.command("psql", "-q", "-v", "ON_ERROR_STOP=1", s.database+"?application_name=held")
	input := must(cmd.StdinPipe())(s.t)
	check(s.t, cmd.Start())
	must(io.WriteString(input, statements+"\nselect 'held';\n"))(s.t)
	eventually(s.t, "the transaction to start", func() bool { return s.hasSession("held", "query like 'select ''held%'") })
	return func() {
		must(io.WriteString(input, "commit;\n"))(s.t)
		input.Close()
		check(s.t, cmd.Wait())
	}
}

// correct runs the guide's correction for an order.
func (s *outboxSetup) correct(id int) {
	s.t.Helper()
	command, payload, _ := strings.Cut(s.block("effectd submit", "1042", fmt.Sprint(id)), "'")
	s.node.mustRun(append(strings.Fields(command)[1:], strings.TrimSuffix(payload, "'"))...)
}

// Rows that are denied, malformed or declined show the reason and block no other, and each remedy in
// the guide ends with one payment. The relay learns of every attempt from effect.changes.
func TestOutboxRowsFollowTheLedger(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := newOutboxSetup(t)
	r := s.startRelay("relay", "-recheck", "1h")
	s.openTask("small", 1)
	s.service.answerOnce("8", func() int { return http.StatusPaymentRequired })
	s.service.answerOnce("9", func() int { return http.StatusTooManyRequests })

	commitFirst := s.holdTransaction(s.orderSQL(1, "commit;", ""))
	s.query(s.orderSQL(2, "commit;", "rollback;"))
	s.query(s.orderSQL(3, "payables", "later"))
	s.query(s.orderSQL(4, "4200}", "-1}"))
	s.query(s.orderSQL(5, "4200}", "1e30}"))
	s.query(s.orderSQL(6, `4200}'`, `4200}'::jsonb || jsonb_build_object('note', repeat('x', 100000))`))
	s.query(s.orderSQL(7, "payables", "small"))
	s.query(s.orderSQL(8) + s.orderSQL(9))
	s.query(s.orderSQL(10, `4200}'`, `4200}'::jsonb || jsonb_build_object('note', repeat('x', 10000000))`))
	s.query(s.orderSQL(11, "payables", ""))
	s.query(s.block("begin;"))
	for id, want := range map[int]string{3: "denied|unknown_task", 4: "denied|input_schema_violation", 5: "denied|invalid_payload",
		6: "denied|record_too_large", 7: "repeat|budget_exceeded", 8: "new_step|failed", 9: "done", 10: "denied|record_too_large",
		11: "denied|invalid_request", 1042: "done"} {
		s.await(id, want)
	}
	if got, want := s.postgres.run(s.postgres.command("psql", "-c", s.block("select status"), s.database)), s.block(" status"); !strings.HasPrefix(
		strings.Join(strings.Fields(got), " "), strings.Join(strings.Fields(want), " ")) {
		t.Errorf("the guide's query printed\n%s\nwant\n%s", got, want)
	}
	s.wantCharges(0, 1, 3, 4, 7)

	commitFirst()
	s.openTask("later", 4200)
	s.query(s.block("update outbox set status", "1042", "3"))
	s.correct(4)
	s.node.mustRun("task", "amend", "small", "--budget", "usd_cents=4200")
	s.node.mustRun("retry", "--operation", "charge", "--cause", "budget_exceeded", "--yes")
	s.correct(8)
	for _, id := range []int{1, 3, 4, 7, 8} {
		s.await(id, "done")
	}
	latest := s.node.runEffectCommand("get", s.query("select effect_id from outbox where step = 'charge-8'"))
	if latest.Charged["usd_cents"] != 2400 {
		t.Errorf("the corrected row names an effect that charged %v, want 2400 cents", latest.Charged)
	}

	edit := s.postgres.command("psql", "-c", "update outbox set payload = '{}' where step = 'charge-1'", s.database)
	if out, err := edit.CombinedOutput(); err == nil || !strings.Contains(string(out), "cannot be edited") {
		t.Errorf("an edit printed %q, want a refusal", out)
	}
	s.query("delete from outbox where step = 'charge-1'; delete from orders where id = 1;" + s.orderSQL(1, "4200", "9900"))
	s.await(1, "conflict")

	// The payment is made while the relay cannot mark the row, and the relay is then killed.
	s.query(`create function block_mark() returns trigger language plpgsql as $$ begin perform pg_advisory_xact_lock(1); return new; end $$;
		create trigger block_mark before update on outbox for each row when (new.status = 'queued') execute function block_mark()`)
	unblock := s.holdTransaction("begin; select pg_advisory_xact_lock(1);")
	s.query(s.orderSQL(12))
	eventually(t, "the payment of the unmarked row", func() bool { return s.node.run("get", "--run-id", "outbox", "--step", "charge-12").code == 0 })
	r.kill()
	unblock()
	s.await(12, "sending")
	s.startRelay("second", "-recheck", "200ms")
	s.await(12, "done")

	// Closing a task changes the advice without a change of the effect.
	s.openTask("closing", 1)
	s.query(s.orderSQL(13, "payables", "closing"))
	s.await(13, "repeat")
	s.node.mustRun("task", "close", "closing", "--yes")
	s.await(13, "new_step")

	// A paid order survives a crash, even if the database commits asynchronously.
	s.query("alter system set synchronous_commit = off")
	s.query("alter system set wal_writer_delay = '10s'")
	s.query("select pg_reload_conf()")
	s.query(s.orderSQL(14))
	s.await(14, "done")
	s.postgres.kill()
	s.postgres.start()
	if got := s.query("select count(*) from orders where id = 14"); got != "1" {
		t.Errorf("orders with the paid ID after a crash = %s, want 1", got)
	}

	s.wantCharges(0, 2, 5, 6, 10, 11, 13)
	s.wantCharges(1, 1, 3, 4, 7, 12, 14, 1042)
	s.wantCharges(2, 8, 9) // the first was declined or throttled
}

// A full queue delays rows, and the rows of a lost queue are published again.
func TestOutboxSurvivesFullAndLostQueue(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	const orders, capacity = 850, queuetest.ComputedShare
	s := newOutboxSetup(t)
	s.killNode()
	queuetest.UseComputedShare(t, s.node.dir)
	s.killNode = s.node.serve()
	s.startRelay("relay")
	s.node.mustRun("pause", "--reason", "maintenance")
	var transactions []string
	for id := range orders {
		transactions = append(transactions, s.orderSQL(id))
	}
	s.runTransactions(transactions)
	s.awaitRows(capacity, "status = 'queued'")
	s.awaitRows(orders-capacity, "status = 'sending' and reason like 'capacity_exhausted%'")

	s.killNode()
	queue := must(filepath.Glob(filepath.Join(s.node.dir, "*/jetstream/*/streams/EFFECT_REQUESTS/msgs")))(t)
	if len(queue) != 1 {
		t.Fatalf("directories of the queue = %v, want one", queue)
	}
	check(t, os.RemoveAll(queue[0]))
	s.killNode = s.node.serve()
	s.node.mustRun("resume")
	s.awaitRows(orders, "status = 'done'")
	for id := range orders {
		s.wantCharges(1, id)
	}
}

// Neither a restored ledger nor a new one gets a request that the lost ledger may have sent, or one whose
// time has not come.
func TestOutboxPublishesNothingAgainAfterLostHistory(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	s := newOutboxSetup(t)
	r := s.startRelay("relay")
	s.query(s.block("insert into outbox", "1042", "7"))
	s.query(s.block("insert into outbox", "1042", "8", "send_at", "due")) // which no trigger protects
	s.query(s.orderSQL(1))
	s.await(1, "done")
	s.killNode()
	backup := filepath.Join(s.dir, "backup")
	check(t, exec.Command("cp", "-a", s.node.dir, backup).Run())
	s.killNode = s.node.serve()

	// payAndLoseLedger leaves a paid order whose row has no advice yet.
	payAndLoseLedger := func(id int) {
		s.node.mustRun("pause", "--reason", "maintenance")
		s.query(s.orderSQL(id))
		s.await(id, "queued")
		r.kill()
		s.node.mustRun("resume")
		s.node.mustRun("get", "--as", "producer", "--run-id", "outbox", "--step", fmt.Sprint("charge-", id), "--wait", "terminal", "--timeout", "1m")
		s.killNode()
		check(t, os.RemoveAll(s.node.dir))
	}
	s.query(s.orderSQL(2))
	s.await(2, "done")
	payAndLoseLedger(3)
	check(t, os.Rename(backup, s.node.dir))
	s.killNode = s.node.serve()
	s.query(s.orderSQL(4))
	r = s.startRelay("restored")
	s.await(3, "ask_operator")
	s.await(4, "new")
	s.node.mustRun("ledger", "confirm-place", "--allow", "charge") // accepts the risk of a repeat
	s.await(4, "done")

	payAndLoseLedger(5)
	s.createLedger()
	s.query(s.orderSQL(6))
	r = s.startRelay("replaced")
	eventually(t, "the relay to log the invalid cursor", func() bool {
		return strings.Contains(string(must(os.ReadFile(r.log))(t)), "is not a cursor that this ledger gave")
	})
	s.await(6, "new")
	s.query(s.block("update outbox_cursor"))
	for id, want := range map[int]string{1: "done", 2: "done", 3: "ask_operator", 4: "done", 5: "ask_operator", 6: "done"} {
		s.await(id, want)
	}
	s.awaitRows(0, "due <= now()")
	s.await(3, "ask_operator")
	s.await(5, "ask_operator")
	s.wantCharges(1, 1, 2, 3, 4, 5, 6)
	s.awaitRows(2, "status = 'new' and due > now() + interval '29 days'")
	s.wantCharges(0, 7, 8)
}

// The released tables are upgraded with their rows, each row waits for its time, and a restarted relay
// continues on the pooled connection of the first.
func TestUpgradedOutboxSendsLaterBehindPgBouncer(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	s := newOutboxSetup(t)
	s.query("drop table outbox, outbox_cursor; drop function outbox_refuse_edit, outbox_schedule;" + readTestdata(t, "outbox-0.7.0.sql"))
	s.query(s.orderSQL(1))
	_, port, _ := strings.Cut(s.postgres.address, ":")
	s.pooler = strings.Replace(s.database, port, pgbouncertest.Start(t, port), 1)
	s.install()
	s.query(s.block("insert into outbox", "1042", "2") + s.block("insert into outbox", "1042", "3"))
	s.query("update outbox set due = now()") // as the released relay does after a restore
	r := s.startRelay("relay")
	s.await(1, "done")

	// PgBouncer closes the connection of a client that dies in a transaction, so hold it during the kill.
	hold := s.postgres.command("psql", "-XqAt", s.pooler)
	input, output := must(hold.StdinPipe())(t), must(hold.StdoutPipe())(t)
	check(t, hold.Start())
	must(io.WriteString(input, "begin; select count(*) from pg_prepared_statements;\n"))(t)
	var statements int
	if must(fmt.Fscan(output, &statements))(t); statements != 0 {
		t.Errorf("prepared statements on the pooled connection = %d, want 0", statements)
	}
	r.kill()
	must(io.WriteString(input, "commit;\n"))(t)
	input.Close()
	check(t, hold.Wait())
	s.install()
	if got := s.query("select count(*) from outbox_cursor where cursor <> ''"); got != "1" {
		t.Errorf("cursors after a second upgrade = %s, want 1", got)
	}
	s.startRelay("restarted")
	s.query(s.block("update outbox set send_at", "1042", "2", "45 days", "2 seconds"))
	s.query(s.orderSQL(4, "4200}", "4200.0000000000000001}"))
	s.await(4, "denied|invalid_payload")
	s.awaitRows(1, "status = 'done' and since >= send_at")
	s.await(3, "new")
	s.wantCharges(1, 1, 2)
	s.wantCharges(0, 3, 4)

	move := s.postgres.command("psql", "-c", "update outbox set send_at = 'infinity' where step = 'charge-2'", s.database)
	if out, err := move.CombinedOutput(); err == nil || !strings.Contains(string(out), "cannot be edited") {
		t.Errorf("moving a published row printed %q, want a refusal", out)
	}
}
