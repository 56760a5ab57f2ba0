package e2e

import (
	"cmp"
	"encoding/json/v2"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/effectd/effectd/events/testkit"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// Every documented way to read the log ends with exactly the export's events, or reports that it does
// not. All readers share one ledger, and one pass through the troubles.
func TestEveryReaderHasTheLogOrFails(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	for server, count := range map[string]int{"embedded": 0, "external": 1} {
		t.Run(server, func(t *testing.T) {
			t.Parallel()
			l := startReadLedger(t, count)
			l.env = append(l.env, postgresEnv(startPostgres(t))...)
			all := newLogReaders(l)
			all.start()
			l.pay(2, 1)
			all.wantLog("at first")

			// A consumer does not deliver an acknowledged event again, whoever has acknowledged it.
			consume := all.named("consume.mjs")
			consume.kill()
			l.pay(1, 1)
			l.mustRun(l.dir, asAuditor("auditor")+"consumer next EFFECT_FEED audit-main-auditor --count 2")
			consume.start()
			l.pay(1, 1)
			consume.wantLog("after another reader's acknowledgements")

			// By default, a server forgets a waiting pull after two to four minutes.
			time.Sleep(tiertest.Pick(0, 2*time.Second, 4*time.Minute+15*time.Second))
			l.pay(1, 1)
			all.wantLog("after a quiet spell")

			l.pay(1, 1)
			all.kill()
			l.pay(1, 1)
			all.start()
			all.wantLog("after a kill")

			l.restart(syscall.SIGKILL, "cp -a backup backup.saved")
			all.restartPulls()
			l.pay(8, 1)
			all.wantLog("after a restart")

			epoch := l.epoch()
			l.loseFeed()
			l.wantNewEpoch(epoch, "a rebuild")
			all.restartPulls()
			l.pay(1, 1)
			all.named("shared consumer").wantFailure("after a rebuild")
			all.named("shared consumer").repair()
			all.wantLog("after a rebuild")

			// The readers are running when the history becomes shorter, and start when it is longer.
			epoch, had := l.epoch(), len(l.loggedIDs())
			l.restoreBackup()
			l.wantNewEpoch(epoch, "a restore")
			if has := len(l.loggedIDs()); has >= had {
				t.Fatalf("the restored log has %d events, want fewer than %d", has, had)
			}
			all.checking().wantFailure("in a shorter history")
			all.resuming().wantEveryEvent("in a shorter history")
			if got := readFile(t, filepath.Join(all.named("watch").list[0].dir, "errors")); !strings.Contains(got, "if the ledger was restored") {
				t.Errorf("watch failed with %q, want a hint about the restore", got)
			}
			all.checking().kill()
			l.payBeyond(had)
			all.checking().start()
			all.checking().wantFailure("at a start in a longer history")
			all.repair()
			all.wantLog("after the restore's steps")

			// A copy has its own feed and consumers. The readers see it only when its history is longer.
			l.restart(syscall.SIGTERM, "mkdir copy; cp -a effectd-data backup store copy")
			all.restartPulls()
			l.pay(2, 1)
			all.wantLog("before a copy is restored")
			epoch, had = l.epoch(), len(l.loggedIDs())
			all.signal(syscall.SIGSTOP)
			l.restoreCopy()
			l.payBeyond(had)
			all.signal(syscall.SIGCONT)
			all.checking().wantFailure("in a copy's longer history")
			if l.isExternal { // a node cannot notice that external servers were rolled back along with its whole disk
				direct := all.named("feed.mjs", "feed/main.go")
				direct.wantFailure("in a copy's longer history")
				for _, r := range direct.list {
					l.mustRun(r.dir, ": > out")
				}
				hasAllOrFailed := func(r reading) bool { return len(r.missing) == 0 || r.hasFailed }
				consume.await("in a copy's longer history", "every event, or an error", hasAllOrFailed, hasAllOrFailed)
			} else {
				l.wantNewEpoch(epoch, "the restore of a copy")
				all.resuming().wantEveryEvent("in a copy's longer history")
			}
			all.repair()
			all.wantLog("after the steps for a copy")

			all.kill()
			l.pay(26, 45_000) // more than feed_bytes
			all.start()
			all.named("consume.mjs", "feed.mjs", "feed/main.go").wantFailure("after the feed has dropped events")
			all.named("watch", "PostgreSQL").wantLog("after the feed has dropped events")
			all.tools().wantTrueProof("after the feed has dropped events")
			consume.repair()
			l.pay(1, 1)
			consume.wantLog("after the dropped events were taken from the log")
		})
	}
}

// A logReader is one documented way to read, as a script that runs in its own directory.
type logReader struct {
	name   string
	script string // appends the events to the file "out", unless there is a `list`
	list   string // prints the stored events
	remedy string // follows the manual after a failure or a restore
	// isBatch is set if the script exits when it has caught up.
	isBatch bool
	// isTool is set for other people's programs, which do not notice that the feed has dropped events.
	// The manual has their users check that.
	isTool bool
	// isResuming is set if the script continues through a restore, and so keeps the lost events.
	isResuming bool
	// hasLongPull is set if the script waits in one pull without heartbeats, which a restart ends.
	hasLongPull bool

	dir      string
	cmd      *exec.Cmd
	exited   chan struct{}
	setAside []string // IDs that the guide's proof has reported as lost
}

type logReaders struct {
	l    *readLedger
	list []*logReader
}

func asAuditor(name string) string {
	return fmt.Sprintf("nats --nkey effectd-data/keys/%s.nk --inbox-prefix _INBOX.main.%[1]s ", name)
}

// newLogReaders takes the samples from docs/nats, or from the directory in EFFECTD_TEST_SAMPLES. It
// leaves out the readers that are named.
func newLogReaders(l *readLedger, except ...string) logReaders {
	t := l.t
	samples := cmp.Or(os.Getenv("EFFECTD_TEST_SAMPLES"), repoDir+"/docs/nats")
	testkit.Build(t, filepath.Join(samples, "feed"), filepath.Join(l.dir, "feed"))
	for _, name := range []string{"consume.mjs", "feed.mjs"} {
		writeFileInDir(t, l.dir, name, readFile(t, filepath.Join(samples, name)))
	}
	owner, key, inbox := l.consumerOwner()
	writeFileInDir(t, l.dir, "ordered.mjs", strings.NewReplacer("m.seq, m.subject", "m.string()", "auditor.nk", key, "_INBOX.main.auditor", inbox,
		"NATS_URL", `NATS_URL.split(",")`,
		"{ timeout: 60_000 }", "{ timeout: 10_000 }").Replace(orderedConsumerScript)) // as in the samples, because a restart can lose a request
	_, refill, _ := strings.Cut(regexp.MustCompile(`(?m)^//   effectd.*`).FindString(readFile(t, repoDir+"/docs/nats/consume.mjs")), "//")
	const resume = ` $(awk '{ n = $1 } END { printf "%.0f", n + 1 }' out) >> out`
	pull := func(nats, consumer string) string {
		return "exec " + nats + "--timeout 10m consumer next EFFECT_FEED " + consumer + " --count 100000 --raw >> out"
	}
	readAll := func(nats, stream, flags string) string {
		return fmt.Sprintf(`n=$(%[1]s stream info %[2]s --json | jq .state.messages)
			[ "$n" = 0 ] || %[1]s sub --stream %[2]s --all --raw --count "$n" %[3]s > out`, nats, stream, flags)
	}
	all := logReaders{l, []*logReader{
		{name: "consume.mjs", script: "exec node ../consume.mjs", list: "find . -path './events/*' -exec awk 1 {} +", remedy: refill, isResuming: true},
		{name: "feed.mjs", script: "exec node ../feed.mjs" + resume, isResuming: true},
		{name: "feed/main.go", script: "exec ../feed" + resume, isResuming: true},
		{name: "watch", script: readAuditRecipe(t, "bash", 1), list: "touch events.jsonl; cat events.jsonl", remedy: "rm audit.cursor events.jsonl"},
		{name: "PostgreSQL", script: readAuditRecipe(t, "bash", 0), list: "psql -XAtc 'select event from events'", remedy: "psql -Xc 'truncate events'", isBatch: true},
		{name: "provided consumer", script: pull(asAuditor("tool"), "audit-main-tool"), isTool: true, hasLongPull: true},
		{name: "direct gets", script: readAll(asAuditor("auditor"), "EFFECT_FEED", "--direct"), isTool: true, isBatch: true},
	}}
	if l.isExternal {
		const administrator = "export NATS_NKEY=../ADMINISTRATOR_KEY; "
		create := administrator + "nats stream rm FEED --force || true; " + readMirrorRecipe(t, "bash")[1]
		all.list = append(all.list, &logReader{name: "mirror", script: readAll("nats --nkey ../READER_KEY", "FEED", ""), remedy: create, isTool: true, isBatch: true})
	}
	if len(l.ports) > 1 || !l.isExternal {
		all.list = append(all.list,
			&logReader{name: "shared consumer", script: pull(owner, "results"), remedy: owner + "consumer add EFFECT_FEED results --pull --defaults", isTool: true, hasLongPull: true},
			&logReader{name: "ordered consumer", script: "exec node ../ordered.mjs >> out", isTool: true, isResuming: true})
	}
	all = all.filter(func(r *logReader) bool { return !slices.Contains(except, r.name) })
	for i, r := range all.list {
		r.dir = filepath.Join(l.dir, fmt.Sprint("reader", i))
		l.mustRun(l.dir, fmt.Sprintf("mkdir %q; cd %[1]q; ln -s ../effectd-data; touch out errors", r.dir))
		if r.isTool {
			l.mustRun(r.dir, r.remedy)
		}
	}
	t.Cleanup(all.kill)
	return all
}

// consumerOwner returns the command, the key and the inbox of a user who can create consumers of the feed.
// On external servers, an auditor cannot.
func (l *readLedger) consumerOwner() (nats, key, inbox string) {
	if l.isExternal {
		return asLedger, "ledger.nk", "_INBOX._.ledger"
	}
	return asAuditor("tool"), "tool.nk", "_INBOX.main.tool"
}

func (rs logReaders) filter(keep func(*logReader) bool) logReaders {
	return logReaders{rs.l, slices.DeleteFunc(slices.Clone(rs.list), func(r *logReader) bool { return !keep(r) })}
}

func (rs logReaders) named(names ...string) logReaders {
	return rs.filter(func(r *logReader) bool { return slices.Contains(names, r.name) })
}

func (rs logReaders) tools() logReaders {
	return rs.filter(func(r *logReader) bool { return r.isTool })
}

// checking returns the readers that stop in another history.
func (rs logReaders) checking() logReaders {
	return rs.filter(func(r *logReader) bool { return !r.isTool && !r.isResuming })
}

func (rs logReaders) resuming() logReaders {
	return rs.filter(func(r *logReader) bool { return r.isResuming })
}

// start starts the readers, except for the batches, which run whenever they are judged.
func (rs logReaders) start() {
	for _, r := range rs.list {
		if !r.isBatch {
			rs.launch(r)
		}
	}
}

func (rs logReaders) launch(r *logReader) {
	cmd, exited := rs.l.command(r.dir, "exec 2> errors\n"+r.script), make(chan struct{})
	if err := cmd.Start(); err != nil {
		rs.l.t.Fatal(err)
	}
	go func() {
		defer close(exited)
		_ = cmd.Wait()
	}()
	r.cmd, r.exited = cmd, exited
}

func (r *logReader) hasExited() bool {
	select {
	case <-r.exited:
		return true
	default:
		return false
	}
}

func (rs logReaders) signal(sig syscall.Signal) {
	for _, r := range rs.list {
		if r.cmd != nil && !r.hasExited() {
			_ = syscall.Kill(-r.cmd.Process.Pid, sig)
		}
	}
}

func (rs logReaders) kill() {
	rs.signal(syscall.SIGKILL)
	for _, r := range rs.list {
		if r.cmd != nil {
			<-r.exited
			r.cmd = nil
		}
	}
}

func (rs logReaders) restartPulls() {
	pulls := rs.filter(func(r *logReader) bool { return r.hasLongPull })
	pulls.kill()
	pulls.start()
}

// repair follows the manual's steps for readers, and starts them again.
func (rs logReaders) repair() {
	rs.kill()
	for _, r := range rs.list {
		if r.isTool || r.isResuming {
			_, lost := rs.prove(r)
			r.setAside = append(r.setAside, lost...)
		}
		rs.l.mustRun(r.dir, r.remedy)
	}
	rs.start()
}

// storedIDs returns the sorted IDs of a reader's events, without duplicates.
func (rs logReaders) storedIDs(r *logReader) []string {
	ids := map[string]bool{}
	for line := range strings.Lines(rs.l.mustRun(r.dir, cmp.Or(r.list, "cat out"))) {
		var item struct {
			ID    string `json:"id"`
			Event struct {
				ID string `json:"id"`
			} `json:"event"`
		}
		if start := strings.Index(line, "{"); start >= 0 && json.Unmarshal([]byte(line[start:]), &item) == nil {
			ids[cmp.Or(item.ID, item.Event.ID)] = true
		}
	}
	return without(slices.Sorted(maps.Keys(ids)), append([]string{""}, r.setAside...))
}

func without(all, some []string) []string {
	return slices.DeleteFunc(slices.Clone(all), func(id string) bool { return slices.Contains(some, id) })
}

// A reading compares a reader with the log.
type reading struct {
	logged, missing, lost []string
	hasFailed             bool
}

// await polls each reader until it fails or `isDone`, and reports those whose reading is not `isRight`.
func (rs logReaders) await(when, want string, isDone, isRight func(reading) bool) {
	t := rs.l.t
	t.Helper()
	began := time.Now()
	for waiting := rs; len(waiting.list) > 0; time.Sleep(min(time.Since(began)/4, 3*time.Second)) {
		logged := rs.l.loggedIDs()
		waiting = waiting.filter(func(r *logReader) bool {
			if r.isBatch {
				rs.launch(r)
				eventually(t, r.name+" has run", r.hasExited)
			}
			hasFailed := r.hasExited() && r.cmd.ProcessState.ExitCode() > 0
			stored := rs.storedIDs(r)
			got := reading{logged, without(logged, stored), without(stored, logged), hasFailed}
			if !hasFailed && !isDone(got) && time.Since(began) < waitTimeout {
				return true
			}
			t.Logf("%s: %s within %v", when, r.name, time.Since(began).Round(time.Second))
			errors := strings.TrimSpace(readFile(t, filepath.Join(r.dir, "errors")))
			if !isRight(got) {
				t.Errorf("%s, %s lacks %d of %d events, has %d that are not in the log, and has failed: %v; want %s\n%s",
					when, r.name, len(got.missing), len(logged), len(got.lost), hasFailed, want, errors[max(0, len(errors)-1000):])
			} else if hasFailed && !reportedLossPattern.MatchString(errors) {
				t.Errorf("%s, %s has failed with %q, want it to report the loss", when, r.name, errors)
			}
			return false
		})
	}
}

// reportedLossPattern tells a reader's report from a crash.
var reportedLossPattern = regexp.MustCompile(`(?m)^(Error: |[0-9/]+ [0-9:]+ )(.*no longer in the log|.*read older events)|` +
	`log is not trustworthy|duplicate key value|the log is shorter|consumer not found|could not select Consumer`)

func (rs logReaders) wantLog(when string) {
	rs.l.t.Helper()
	hasLog := func(r reading) bool { return len(r.missing)+len(r.lost) == 0 && !r.hasFailed }
	rs.await(when, "the log's events", hasLog, hasLog)
}

// wantEveryEvent accepts the events that a restore has lost.
func (rs logReaders) wantEveryEvent(when string) {
	rs.l.t.Helper()
	hasAll := func(r reading) bool { return len(r.missing) == 0 && !r.hasFailed }
	rs.await(when, "every event of the log", hasAll, hasAll)
}

func (rs logReaders) wantFailure(when string) {
	rs.l.t.Helper()
	hasFailed := func(r reading) bool { return r.hasFailed }
	rs.await(when, "an error", hasFailed, hasFailed)
}

// wantTrueProof checks that the guide's proof names exactly the events that each reader lacks.
func (rs logReaders) wantTrueProof(when string) {
	t := rs.l.t
	t.Helper()
	hasNewest := func(r reading) bool { return !slices.Contains(r.missing, r.logged[len(r.logged)-1]) && !r.hasFailed }
	rs.await(when, "the newest event", hasNewest, hasNewest)
	rs.kill()
	for _, r := range rs.list {
		got, _ := rs.prove(r)
		want := without(slices.Sorted(slices.Values(rs.l.loggedIDs())), rs.storedIDs(r))
		if !slices.Equal(got, want) || len(want) == 0 && r.name != "mirror" { // only the mirror was running
			t.Errorf("%s, the proof finds %d events missing from %s, want %d, and more than 0", when, len(got), r.name, len(want))
		}
	}
}

// prove runs the guide's proof on a reader's events.
func (rs logReaders) prove(r *logReader) (missing, lost []string) {
	t := rs.l.t
	t.Helper()
	_, section, _ := strings.Cut(readDocPage(t, "auditing.md"), "## Prove that your copy is complete\n")
	writeFileInDir(t, r.dir, "stored.txt", strings.Join(rs.storedIDs(r), "\n")+"\n")
	out, err := rs.l.command(r.dir, extractCodeBlocks(section, "sh")[0]).Output()
	for line := range strings.Lines(string(out)) {
		switch mark, id, _ := strings.Cut(strings.TrimSpace(line), " "); mark {
		case "<":
			missing = append(missing, id)
		case ">":
			lost = append(lost, id)
		}
	}
	if (err == nil) != (len(missing)+len(lost) == 0) {
		t.Errorf("the proof for %s ended with %v, want it to fail exactly if it prints IDs:\n%s", r.name, err, out)
	}
	return missing, lost
}
