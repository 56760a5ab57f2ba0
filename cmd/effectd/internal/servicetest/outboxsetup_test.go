//go:build system || soak

package servicetest

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
)

// An outboxSetup is a database, a node and a service for the relay in docs/engines/outbox. It takes
// its commands and SQL from the guide.
type outboxSetup struct {
	t        *testing.T
	dir      string // the working directory of the guide's commands
	guide    string
	postgres *postgres
	database string
	pooler   string // if set, the URL that the guide's commands use
	service  *invoiceService
	contract string
	node     *testNode
	killNode func()
}

// newOutboxSetup prepares everything, but starts no relay.
func newOutboxSetup(t *testing.T) *outboxSetup {
	t.Helper()
	s := newOutboxDatabase(t)
	s.service = startInvoiceService(t)
	// Without a business key or an idempotency key, only the step prevents a second payment.
	s.contract = editContract(t, readTestdata(t, "invoice-charge.yaml"), "SERVICE", s.service.URL, `unique: {key: "invoice/${payload.invoice}"}`, "") +
		"    - {when: response.status == 404, not_found: true}\n  not_found_is_conclusive: true\n  settling_window: 1s\n  auto: true\n" +
		"because: {absence_by_status: no router stands before the test's service}\n"
	s.node = &testNode{t: t, dir: filepath.Join(s.dir, "effectd-data")}
	s.createLedger()
	return s
}

// newOutboxDatabase creates the tables and builds the relay. The result has no node and no service.
func newOutboxDatabase(t *testing.T) *outboxSetup {
	t.Helper()
	docs := must(filepath.Abs("../../../../docs"))(t)
	s := &outboxSetup{t: t, dir: t.TempDir(), guide: string(must(os.ReadFile(docs + "/guides/outbox.md"))(t)), postgres: startDebianPostgres(t)}
	s.database = s.postgres.createDatabase("shop")
	s.query("create table orders (id int primary key, cents int not null)")
	check(t, os.Symlink(docs, filepath.Join(s.dir, "docs")))
	s.install()
	return s
}

// install builds the relay, and creates or upgrades the tables.
func (s *outboxSetup) install() {
	s.t.Helper()
	preparation, _, _ := strings.Cut(s.block("go build"), "./relay ")
	cmd := exec.Command("sh", "-euc", preparation)
	cmd.Dir, cmd.Env = s.dir, append(os.Environ(), "DATABASE_URL="+cmp.Or(s.pooler, s.database), "PATH="+s.postgres.bin+":"+os.Getenv("PATH"))
	s.postgres.run(cmd)
}

func (s *outboxSetup) createLedger() {
	s.t.Helper()
	s.node.mustRun("init")
	writeFile(s.t, s.node.dir, "operations/charge.yaml", s.contract)
	s.killNode = s.node.serve()
	s.openTask("payables", 100_000_000)
}

func (s *outboxSetup) openTask(name string, cents int) {
	s.t.Helper()
	s.node.mustRun("task", "open", name, "--holder", "main/producer", "--expires", "2h",
		"--budget", fmt.Sprint("usd_cents=", cents), "--budget", "effects=10000")
}

// block returns the guide's code block that starts with prefix. The pairs are those of [editContract].
func (s *outboxSetup) block(prefix string, pairs ...string) string {
	s.t.Helper()
	m := regexp.MustCompile("(?s)```[a-z]+\n(" + regexp.QuoteMeta(prefix) + ".*?)\n```").FindStringSubmatch(s.guide)
	if m == nil {
		s.t.Fatalf("the guide has no block that starts with %q", prefix)
	}
	return editContract(s.t, m[1], pairs...)
}

func (s *outboxSetup) query(statement string) string {
	s.t.Helper()
	return s.postgres.query(s.database, statement)
}

// orderSQL returns the guide's transaction for another order.
func (s *outboxSetup) orderSQL(id int, pairs ...string) string {
	s.t.Helper()
	return s.block("begin;", append(pairs, "1042", fmt.Sprint(id))...)
}

// await waits until an order's "STATUS|REASON" starts with want.
func (s *outboxSetup) await(id int, want string) {
	s.t.Helper()
	last := ""
	eventually(s.t, fmt.Sprintf("order %d to be %q", id, want), func() bool {
		if got := s.query(s.block("select status", "1042", fmt.Sprint(id))); got != last {
			s.t.Logf("order %d: %s", id, got)
			last = got
		}
		return strings.HasPrefix(last, want)
	})
}

func (s *outboxSetup) awaitRows(want int, condition string) {
	s.t.Helper()
	eventually(s.t, fmt.Sprintf("%d rows with %s", want, condition), func() bool {
		return s.query("select count(*) from outbox where "+condition) == fmt.Sprint(want)
	})
}

// wantCharges checks how many charges the service has received for each order.
func (s *outboxSetup) wantCharges(want int, ids ...int) {
	s.t.Helper()
	for _, id := range ids {
		s.service.wantRequests(s.t, fmt.Sprint(id), want)
	}
}

type outboxRelay struct {
	name string // its application_name in PostgreSQL
	pid  int
	log  string
	kill func()
}

func (s *outboxSetup) startRelay(name string, flags ...string) outboxRelay {
	t := s.t
	t.Helper()
	_, arguments, _ := strings.Cut(s.block("go build"), "./relay ")
	log := must(os.CreateTemp(s.dir, name))(t)
	defer log.Close()
	cmd := newServerCommand(s.dir, "sh", "-euc", "exec ./relay "+arguments+" "+strings.Join(flags, " ")+" 2>&1")
	cmd.Env, cmd.Stdout = append(cmd.Env, "DATABASE_URL="+cmp.Or(s.pooler, s.database), "PGAPPNAME="+name), log
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("output of relay %s:\n%.3000s", name, must(os.ReadFile(log.Name()))(t))
		}
	})
	kill := startServer(t, cmd, func() bool { return s.hasSession(name, "true") })
	return outboxRelay{name, cmd.Process.Pid, log.Name(), kill}
}

func (s *outboxSetup) hasSession(name, condition string) bool {
	s.t.Helper()
	return s.query(fmt.Sprintf("select exists(select from pg_stat_activity where application_name = '%s' and %s)", name, condition)) == "t"
}

// killMidRound kills a relay, and reports whether it had saved rows without committing them.
func (s *outboxSetup) killMidRound(r outboxRelay) bool {
	s.t.Helper()
	defer r.kill()
	for range 30 {
		check(s.t, syscall.Kill(r.pid, syscall.SIGSTOP))
		if s.hasSession(r.name, "xact_start is not null and query like '%set status = $2%'") {
			return true
		}
		check(s.t, syscall.Kill(r.pid, syscall.SIGCONT))
		s.query("select pg_sleep(0.01)")
	}
	return false
}
