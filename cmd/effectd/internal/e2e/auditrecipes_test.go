package e2e

import (
	"encoding/json/v2"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/effectd/effectd/cmd/effectd/internal/pgbouncertest"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/porttest"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

func readAuditRecipe(t *testing.T, language string, n int) string {
	t.Helper()
	return extractCodeBlocks(readFile(t, repoDir+"/docs/guides/auditing.md"), language)[n]
}

// findInstalled returns the last match of a pattern, and skips the test if there is none.
func findInstalled(t *testing.T, pattern, what string) string {
	t.Helper()
	found := mustGet(filepath.Glob(mustGet(filepath.Abs(pattern))(t)))(t)
	skipUnless(t, len(found) > 0, what)
	return found[len(found)-1]
}

// recipeCommand returns a command that runs in dir, with only the given variables, effectd and the ledger.
func (in *incident) recipeCommand(dir string, env []string, program string, args ...string) *exec.Cmd {
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.SysProcAttr = dir, &syscall.SysProcAttr{Setpgid: true}
	cmd.Env = append([]string{"HOME=" + dir, "EFFECTD_DATA=" + in.dir, "PATH=" + filepath.Dir(testkit.Effectd(in.t)) + ":" + os.Getenv("PATH")}, env...)
	return cmd
}

func mustOutput(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	var errs strings.Builder
	cmd.Stderr = &errs
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v: %v\n%s", cmd.Args, err, &errs)
	}
	return string(out)
}

// startGroup starts cmd, and returns a function that kills its process group.
func startGroup(t *testing.T, cmd *exec.Cmd) (kill func()) {
	t.Helper()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	kill = func() {
		if cmd.ProcessState == nil {
			_, _ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL), cmd.Wait()
		}
	}
	t.Cleanup(kill)
	return kill
}

// loggedEvents returns "SEQ.INDEX ID" for each event of the log.
func (in *incident) loggedEvents() (all []string) {
	in.t.Helper()
	for line := range strings.Lines(in.must("export")) {
		entry := mustGet(events.Open([]byte(strings.TrimSpace(line))))(in.t)
		for i, ev := range entry.Events {
			all = append(all, fmt.Sprintf("%d.%d %s", entry.Seq, i, ev.ID))
		}
	}
	return all
}

// payMany makes payments whose events are larger than a pipe's buffer together, and have awkward text.
func (in *incident) payMany(prefix string) {
	in.t.Helper()
	for i := range 12 {
		memo := "\x00 \\u0000 \\\x00 \"'\t\n\\.\n" + strings.Repeat("ü", 6000)
		in.submit("pay", transfer{Tenant: "main", Customer: "cus_1", Invoice: fmt.Sprint(prefix, i), Amount: 1, Memo: memo}, "terminal")
	}
}

func TestDuckDBRecipeTotalsEachRecipient(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	duckdb := findInstalled(t, repoDir+"/bin/services/duckdb/bin/duckdb", "DuckDB")
	in, dir := stageIncident(t), t.TempDir()
	wantTotals := func(open string) {
		t.Helper()
		totals := map[string]int{}
		for _, x := range in.transfers {
			if !x.isReturned {
				totals[x.Tenant+","+x.Customer] += x.Amount
			}
		}
		var want []string
		for _, recipient := range slices.Sorted(maps.Keys(totals)) {
			want = append(want, fmt.Sprintf("%s,%d,%d", recipient, totals[recipient], map[string]int{open: 1}[recipient]))
		}
		in.must("export", "--out", filepath.Join(dir, "log.jsonl"))
		query := "set autoinstall_known_extensions = false;\n" + readAuditRecipe(t, "sql", 0)
		if got := strings.Fields(mustOutput(t, in.recipeCommand(dir, nil, duckdb, "-csv", "-noheader", "-c", query))); !slices.Equal(got, want) {
			t.Errorf("the totals are %v, want the service's %v", got, want)
		}
	}
	wantTotals("")
	in.notify(in.approved, "returned", "inv-4", "recorded") // which no operator has checked yet
	wantTotals("main,cus_7")
}

// startPostgres starts Debian's server, and returns its port.
func startPostgres(t *testing.T) string {
	t.Helper()
	bin, port := findInstalled(t, "/usr/lib/postgresql/*/bin", "PostgreSQL"), strconv.Itoa(porttest.Free(t))
	dir := mustGet(os.MkdirTemp("", "effectd-postgres-"))(t) // another user cannot enter t.TempDir
	t.Cleanup(func() { os.RemoveAll(dir) })
	const nobody = 65534
	run := func(program string, args ...string) {
		cmd := exec.Command(filepath.Join(bin, program), args...)
		cmd.Dir, cmd.Env = dir, []string{"LC_ALL=C"}
		if os.Geteuid() == 0 {
			_ = os.Chown(dir, nobody, nobody)
			cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
		}
		mustOutput(t, cmd)
	}
	run("initdb", "-D", "data", "-U", "postgres", "-A", "trust", "-E", "UTF8", "--no-sync")
	run("pg_ctl", "start", "-D", "data", "-l", "log", "-t", "300", "-o", "-h 127.0.0.1 -k '' -F -p "+port)
	t.Cleanup(func() { run("pg_ctl", "stop", "-D", "data", "-m", "immediate") })
	return port
}

func postgresEnv(port string) []string {
	return []string{"PGHOST=127.0.0.1", "PGPORT=" + port, "PGUSER=postgres", "PGDATABASE=postgres"}
}

func TestPostgreSQLRecipeHasEveryEventOnce(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	port := startPostgres(t)
	checkPostgreSQLRecipe(t, port, port)
}

func TestPostgreSQLRecipeWorksBehindPgBouncer(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	port := startPostgres(t)
	checkPostgreSQLRecipe(t, port, pgbouncertest.Start(t, port))
}

func checkPostgreSQLRecipe(t *testing.T, serverPort, recipePort string) {
	in, dir := stageIncident(t), t.TempDir()
	env := append(postgresEnv(recipePort), "PSQLRC="+writeFileInDir(t, dir, ".psqlrc", "\\timing on\n\\set AUTOCOMMIT off\n"))
	query := func(statement string) string {
		return mustOutput(t, in.recipeCommand(dir, postgresEnv(serverPort), "psql", "-XAtc", statement))
	}
	load := func(before string) *exec.Cmd {
		return in.recipeCommand(dir, env, "bash", "-c", before+readAuditRecipe(t, "bash", 0))
	}
	loadAndCompare := func(when string) {
		t.Helper()
		mustOutput(t, load(""))
		got := strings.Split(strings.TrimSpace(query("select seq || '.' || n || ' ' || id from events order by seq, n")), "\n")
		if want := in.loggedEvents(); !slices.Equal(got, want) {
			t.Fatalf("%s, the table has %v, want %v", when, got, want)
		}
	}
	loadAndCompare("at first")
	loadAndCompare("without new events")

	// The reader is killed while the server waits for the rest of a line.
	in.payMany("a")
	kill := startGroup(t, load(`effectd() { command effectd "$@" | { head -c 100000; sleep 3600; }; }`+"\n"))
	eventually(t, "a batch is under way", func() bool { return query("select 1 from pg_stat_progress_copy where tuples_processed > 0") != "" })
	kill()
	// Only its export is killed, between two entries.
	if err := load(`effectd() { command effectd "$@" | sed -n 1,5p; kill -9 $BASHPID; }` + "\n").Run(); err == nil {
		t.Error("the script succeeded although its export was killed, want it to fail")
	}
	in.node.signalAndWait(t, syscall.SIGTERM)
	addArchive(t, in.dir, "36500d")
	in.must("archive", "enable")
	in.start()
	in.restart(syscall.SIGKILL)
	in.payMany("b")
	if out := in.must("archive", "run", "--keep", "0s", "--json"); !strings.Contains(out, `"removed":`) || strings.Contains(out, `"removed":0`) {
		t.Fatalf("archiving gave %s, want it to remove the entries that the reader lacks", out)
	}
	in.payMany("c")
	loadAndCompare("after two kills, a restart and archiving")
	if got, want := query("select left(event#>>'{data,payload,memo}', 11) from events where event->>'causal_id' = 'a0' and event->>'type' = 'prepared'"),
		"\ufffd \\u0000 \\\ufffd\n"; got != want {
		t.Errorf("the memo begins with %q, want %q", got, want)
	}

	query("insert into events select 'of a longer history', max(seq) + 1, 0, '{}' from events")
	if err := load("").Run(); err == nil {
		t.Error("the script succeeded with a table that is one entry ahead of the log, want it to fail")
	}
	query("delete from events where id = 'of a longer history'")
	query("update events set id = 'of another history' where seq = (select max(seq) from events) and n = 0")
	if err := load("").Run(); err == nil {
		t.Error("the script succeeded with a table of another history, want it to fail")
	}
}

func TestShipperRecipeDeliversEveryEvent(t *testing.T) {
	tiertest.Soak(t)
	t.Parallel()
	root := findInstalled(t, repoDir+"/bin/services/rsyslog", "rsyslog")
	modules := findInstalled(t, root+"/usr/lib/*/rsyslog", "rsyslog")
	in, dir := openIncident(t), t.TempDir()
	listener := mustGet(net.Listen("tcp", "127.0.0.1:0"))(t)
	defer listener.Close()
	var received syncBuffer
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			go func() { defer conn.Close(); io.Copy(&received, conn) }()
		}
	}()
	_, port, _ := net.SplitHostPort(listener.Addr().String())
	config := strings.NewReplacer("/var/lib/effectd-audit", dir, "logs.example.org", "127.0.0.1", "514", port).Replace(readAuditRecipe(t, "conf", 0))
	writeFileInDir(t, dir, "rsyslog.conf", config)
	// The second variable keeps rsyslog's own messages away from the system's log.
	env := []string{"LD_LIBRARY_PATH=" + filepath.Dir(modules), "RSYSLOG_DFLT_LOG_INTERNAL=1"}
	startGroup(t, in.recipeCommand(dir, env, root+"/usr/sbin/rsyslogd", "-n", "-f", filepath.Join(dir, "rsyslog.conf"), "-i", "NONE", "-M", modules))
	watch := func() (kill func()) {
		return startGroup(t, in.recipeCommand(dir, nil, "bash", "-c", readAuditRecipe(t, "bash", 1)))
	}
	awaitAll := func() {
		t.Helper()
		want := in.loggedEvents()
		eventually(t, "the receiver has every event, intact", func() bool {
			got := map[string]bool{}
			for line := range strings.Lines(received.String()) {
				_, text, _ := strings.Cut(line, "effectd: ")
				var item struct {
					Position string `json:"position"`
					Event    struct {
						ID string `json:"id"`
					} `json:"event"`
				}
				if json.Unmarshal([]byte(text), &item) == nil {
					got[item.Position+" "+item.Event.ID] = true
				}
			}
			return !slices.ContainsFunc(want, func(event string) bool { return !got[event] })
		})
	}
	kill := watch()
	in.payMany("a")
	kill()
	file := mustGet(os.OpenFile(filepath.Join(dir, "events.jsonl"), os.O_APPEND|os.O_WRONLY|os.O_CREATE, 0o600))(t)
	mustGet(file.WriteString(`{"position":"a line that the kill has cu`))(t)
	file.Close()
	in.restart(syscall.SIGKILL)
	in.payMany("b")
	watch()
	awaitAll()
}
