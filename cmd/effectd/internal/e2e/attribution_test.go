package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/effectd/effectd/cmd/effectd/internal/nodectl"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/testkit/tiertest"
)

// A changeReader describes the events that a ledger has logged since it last looked.
type changeReader struct {
	t     *testing.T
	flags []string
	seen  int
	users []events.User
}

// next returns a line "TYPE [USERS] BY: REASON" for each new change of the rules, and for each stop.
func (r *changeReader) next() (lines []string) {
	r.t.Helper()
	entries := slices.Collect(strings.Lines(effectd(r.t, append([]string{"export"}, r.flags...)...).want(r.t, 0).out))
	for _, line := range entries[r.seen:] {
		entry, err := events.Open([]byte(strings.TrimSpace(line)))
		if err != nil {
			r.t.Fatal(err)
		}
		for _, ev := range entry.Events {
			what, stated := string(ev.Type), events.AttributionOf(ev.Data)
			if d, ok := ev.Data.(events.AccessChanged); ok {
				what, r.users = fmt.Sprint(what, " ", listChangedUsers(r.users, d.Users)), d.Users
			}
			if ev.Tenant == events.SystemTenant && ev.Type != events.TypeLedgerOpened {
				lines = append(lines, strings.TrimRight(what+" "+stated.By+": "+stated.Reason, ": "))
			}
		}
	}
	r.seen = len(entries)
	return lines
}

func listChangedUsers(before, after []events.User) (names []events.Principal) {
	for _, u := range slices.Concat(before, after) {
		isSame := func(o events.User) bool { return cmp.Equal(o, u) }
		if slices.ContainsFunc(before, isSame) != slices.ContainsFunc(after, isSame) {
			names = append(names, u.Principal)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func (r *changeReader) want(when string, want ...string) {
	r.t.Helper()
	if diff := cmp.Diff(want, r.next()); diff != "" {
		r.t.Errorf("%s, the log has (-want +got):\n%s", when, diff)
	}
}

func appendToPolicy(t *testing.T, dir, text string) {
	t.Helper()
	editFile(t, filepath.Join(dir, "policy.cedar"), func(policy string) string { return policy + text + "\n" })
}

func TestChangesRecordTheirAuthor(t *testing.T) {
	t.Parallel()
	b := &books{t: t, dir: newLedgerDir(t)}
	b.addService("", "")
	node, log := serve(t, b.dir), &changeReader{t: t, flags: []string{"--data", b.dir}}
	log.next()
	by := func(name string, args ...string) cmdResult {
		t.Helper()
		return b.do(append(args, "--by", name, "--reason", "ticket "+name)...).want(t, 0)
	}
	promote := func() {
		editFile(t, filepath.Join(b.dir, "users.yaml"), func(text string) string { return strings.Replace(text, "role: producer", "role: operator", 1) })
	}

	appendToPolicy(t, b.dir, "// first")
	writeFileInDir(t, b.dir, "operations/pay2.yaml", strings.Replace(b.source, "version: 1", "version: 2", 1))
	editFile(t, filepath.Join(b.dir, "effectd.yaml"), func(text string) string { return text + "\npermit_ttl: 7m\n" })
	by("a", "policy", "apply")
	by("b", "operation", "retire", "pay", "1")
	b.do("user", "add", "bot", "--role", "producer").want(t, 0)
	by("c", "user", "rotate", "bot")
	by("e", "user", "remove-token", "bot", strings.TrimSpace(by("d", "user", "token", "bot").out))
	log.want("with a running node", "limits-changed a: ticket a", "policy-changed a: ticket a", "operation-registered a: ticket a", "operation-retired b: ticket b",
		"access-changed [bot] "+nodectl.SystemUser(), "access-changed [bot] c: ticket c", "token-added d: ticket d", "token-removed e: ticket e")

	appendToPolicy(t, b.dir, "// a colleague's draft")
	promote()
	by("f", "user", "add", "fay", "--role", "auditor")
	if got := log.next(); len(got) != 3 || strings.Contains(got[0], "ticket") || got[1] != "access-changed [fay] f: ticket f" || got[2] != "policy-changed" {
		t.Errorf("beside another's edits, the log has %q, want only fay's revision to be attributed", got)
	}

	var commands sync.WaitGroup
	var want []string
	for _, name := range []string{"g", "h", "i", "j"} {
		want = append(want, fmt.Sprintf("access-changed [%s] %[1]s", name))
		commands.Go(func() { b.do("user", "add", name, "--role", "auditor", "--by", name) })
	}
	commands.Wait()
	if got := slices.Sorted(slices.Values(log.next())); !slices.Equal(got, want) {
		t.Errorf("after concurrent commands, the log has %q, want %q", got, want)
	}

	// Neither a command that failed nor one that was killed is the author of a later reload.
	appendToPolicy(t, b.dir, "// refused")
	writeFileInDir(t, b.dir, "operations/pay2.yaml", "name: [")
	b.do("policy", "apply", "--by", "failed").want(t, 1)
	writeFileInDir(t, b.dir, "operations/pay2.yaml", strings.Replace(b.source, "version: 1", "version: 2", 1))
	h, err := home.Open(b.dir, "")
	if err == nil {
		err = h.AddStatement(events.Attribution{By: "killed"}, nodectl.ListAllEdits(h, []byte(readFile(t, h.PolicyFile()))))
	}
	if err == nil {
		err = testProcess{}.SignalNode(decodeJSON[nodefile.Info](t, cmdResult{out: readFile(t, filepath.Join(b.dir, "node.json"))}), syscall.SIGHUP)
	}
	if err != nil {
		t.Fatal(err)
	}
	eventually(t, "the node reloads", func() bool { return strings.Contains(b.do("policy", "show").out, "// refused") })
	log.want("after a reload", "policy-changed")

	stopNode(t, node)
	by("k", "user", "add", "kim", "--role", "auditor")
	by("l", "user", "remove", "fay")
	by("m", "user", "rotate", "g")
	appendToPolicy(t, b.dir, "// while stopped")
	by("n", "policy", "apply")
	by("o", "policy", "apply")
	by("p", "user", "token", "kim")
	node = serve(t, b.dir)
	log.want("with a stopped node", "node-stopped", "access-changed [kim] k: ticket k", "access-changed [fay] l: ticket l", "access-changed [g] m: ticket m",
		"policy-changed n: ticket n", "token-added p: ticket p")

	stopNode(t, node)
	appendToPolicy(t, b.dir, "// applied")
	by("q", "policy", "apply")
	appendToPolicy(t, b.dir, "// and then edited by a colleague")
	by("r", "user", "add", "rex", "--role", "producer")
	promote()
	promote()
	serve(t, b.dir)
	if got := log.next(); len(got) != 3 || strings.Contains(strings.Join(got, " "), "ticket") {
		t.Errorf("after edits that followed the commands, the log has %q, want a stop and two changes without an author", got)
	}
	b.do("user", "token", "kim", "--reason", strings.Repeat("x", 1025)).want(t, 2).wantStderr(t, "too long")
	b.do("verify").want(t, 0)
}

func TestShreddingIsLoggedWithoutItsReason(t *testing.T) {
	t.Parallel()
	b := openBooks(t, "payload: protected", "")
	id := b.pay("a", "inv-1", 201)
	for range 2 {
		b.do("payload", "shred", id, "--reason", "Erika asked").want(t, 0)
	}
	b.do("history", id).want(t, 0).wantStdout(t, "erased by main/operator")
	if log := b.do("export").want(t, 0).out; strings.Count(log, `"payload-shredded"`) != 1 || strings.Contains(log, "Erika") {
		t.Errorf("the log should have one erasure, without its reason:\n%s", log)
	}
	b.do("verify", "--passport", writeTempFile(t, "passport.json", b.do("export", "--effect", id).want(t, 0).out)).want(t, 0)
	b.close(1)
}

func TestRepeatLogsShredThatTheLogMissed(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	b := &books{t: t, dir: newLedgerDir(t)}
	b.addService("payload: protected", "")
	node := serve(t, b.dir)
	b.do("task", "open", "shop", "-b", "usd_cents=100000", "--holder", "producer").want(t, 0)
	id := b.pay("a", "inv-1", 201)
	stopNode(t, node)

	moved := filepath.Join(t.TempDir(), "moved")
	if err := os.Rename(b.dir, moved); err != nil {
		t.Fatal(err)
	}
	b.dir = moved
	node = serve(t, b.dir) // writes nothing until the place is confirmed
	for range 2 {
		b.do("payload", "shred", id).want(t, 4).wantNoStdout(t, "Shredded").wantStderr(t, "has not recorded the erasure", "repeat this command")
	}
	stopNode(t, node)

	b.do("ledger", "confirm-place").want(t, 0)
	serve(t, b.dir)
	b.do("payload", "shred", id).want(t, 0).wantStdout(t, "already been erased")
	b.do("history", id).want(t, 0).wantStdout(t, "erased by")
	if r := b.do("payload", "shred", id).want(t, 0); strings.Contains(r.err, "warning") {
		t.Errorf("standard error = %q, want no warning", r.err)
	}
	if got := strings.Count(b.do("export").want(t, 0).out, `"payload-shredded"`); got != 1 {
		t.Errorf("the log has %d erasures, want 1", got)
	}
	b.close(1)
}

func TestStandbyRecordsAuthorAndStop(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	firstDir, secondDir := t.TempDir(), t.TempDir()
	server, url := startNATS(t, effectd(t, "nats-config", "--store", t.TempDir(), "--data", firstDir).want(t, 0).out)
	writeFileInDir(t, firstDir, "effectd.yaml", singleReplicaConfig)
	effectd(t, "init", "--nats", url, "--data", firstDir).want(t, 0)
	on := []string{"--nats", url, "--nkey", filepath.Join(firstDir, "keys", "ledger.nk")}
	leader := withRootKey(testRootKey).serve(t, firstDir, on...)
	writeFileInDir(t, secondDir, "effectd.yaml", singleReplicaConfig)
	standby := withRootKey(testRootKey).serve(t, secondDir, append(on, "--bootstrap")...)
	effectd(t, "policy", "fetch", "--data", secondDir).want(t, 0)
	log := &changeReader{t: t, flags: []string{"--data", firstDir}}
	log.next()

	appendToPolicy(t, secondDir, "// on the standby")
	effectd(t, "policy", "apply", "--by", "ana", "--reason", "audit", "--data", secondDir).want(t, 0)
	effectd(t, "user", "token", "producer", "--by", "bo", "--data", secondDir).want(t, 0)
	stopNode(t, standby)
	log.want("after commands on a standby", "policy-changed ana: audit", "token-added bo", "node-stopped")

	// A stop does not hang on a log that does not respond.
	if err := server.cmd.Process.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	defer server.signalAndWait(t, syscall.SIGKILL)
	leader.signalAndWait(t, syscall.SIGTERM)
}
