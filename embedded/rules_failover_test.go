package embedded_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// newNodePairWithConfigFiles returns two nodes that both have the configuration files.
func newNodePairWithConfigFiles(t *testing.T, s *fakePaymentService) (x *externalServer, first, second *fixture) {
	t.Helper()
	x, first, second = startLeaderAndStandby(t, s)
	for _, name := range []string{"users.yaml", "policy.cedar", "operations", "keys"} {
		if out, err := exec.Command("cp", "-a", filepath.Join(first.dir, name), second.dir+"/").CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	second.reload()
	return x, first, second
}

// failOver stops the leader, and waits until the `next` node has taken over.
func (es *externalServer) failOver(t *testing.T, gone, next *fixture) {
	t.Helper()
	gone.stop()
	eventually(t, "the other node takes over", next.node.Writes)
	// Wait until the new leader responds to probes. If another node started before then, it would
	// find no leader and take over.
	awaitLeader(t, es.connect().Conn(), next.openHome().LedgerID())
}

// A node does not load its configuration files when it takes over as the leader, because they may
// be outdated. Likewise, restarting a leader or a standby does not revert the rules that another
// node has loaded.
func TestFailoverPreservesRules(t *testing.T) {
	t.Parallel()
	s := newService(t)
	x, first, second := newNodePairWithConfigFiles(t, s)
	second.addUser("leaves", events.RoleProducer)
	second.writeFile("policy.cedar", forbidChargesPolicy)
	second.reload() // the node remains a standby
	if second.node.Writes() {
		t.Fatal("a node took over to load its files")
	}
	if err := second.openHome().RemoveUser("main", "leaves"); err != nil {
		t.Fatal(err)
	}
	second.reload()
	rules := func() [2]int {
		entries := readAll(t, x.attachLog(first.openHome().LedgerID()))
		return [2]int{countEvents(entries, events.TypePolicyChanged, ""), countEvents(entries, events.TypeAccessChanged, "")}
	}
	want := rules()
	forbidden := func(when string) {
		t.Helper()
		if got := rules(); got != want {
			t.Fatalf("%s: %v changes of policy and users, want %v", when, got, want)
		}
		producer := dial(t, x.server.ClientURL(), first.dir, "producer")
		_, err := producer.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: newChargeRequest("r", when, 5)})
		wantRefusal(t, err, wire.PolicyDenied)
	}
	x.failOver(t, first, second)
	first.start() // The node rejoins as a standby, with outdated configuration files.
	forbidden("the second leads")
	x.failOver(t, second, first)
	forbidden("the first leads, with older files")
	first.stop()
	first.start()
	forbidden("the first has started alone, with older files")
	s.checkSends(t, 0)
}

// If you edit a file that is based on an outdated revision, the reload is refused with an error
// that includes a diff. You must either fetch the current revision from the log or force the
// change.
func TestEditToOutdatedFileIsRefused(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	_, first, second := newNodePairWithConfigFiles(t, newService(t))
	second.writeFile("policy.cedar", forbidChargesPolicy)
	second.reload()
	first.reload() // Reloading succeeds, because the outdated file has not been edited.
	permits := "permit (principal, action, resource);\n// mine"
	first.writeFile("policy.cedar", permits)
	err := first.node.Reload(t.Context())
	if !errors.Is(err, embedded.ErrOutdated) {
		t.Fatal(err)
	}
	for _, words := range []string{"policy.cedar", "revision 2", "revision 1", "- @id(\"no-charges\") forbid", "+ // mine", "policy fetch", "policy apply --replace"} {
		if !strings.Contains(err.Error(), words) {
			t.Errorf("%q is missing: %v", words, err)
		}
	}
	first.stop()
	// The node tries to apply the refused change again at startup, but still serves requests.
	first.start()
	eventually(t, "the log's policy applies", func() bool { return first.status().PolicyRevision == 2 })
	if err := first.openHome().Rebase(func(b *home.Basis) { b.Policy.Number = 2 }); err != nil {
		t.Fatal(err)
	}
	eventually(t, "it is loaded", func() bool { return first.node.Reload(t.Context()) == nil })
	eventually(t, "the file's policy applies", func() bool { return second.status().PolicyRevision == 3 })
}

// A data directory from version 0.1.0 does not record which revision each configuration file is
// based on, so the node looks up those revisions in the log.
func TestMissingBaseRevisionsAreFoundInLog(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	_, first, second := newNodePairWithConfigFiles(t, newService(t))
	second.writeFile("policy.cedar", forbidChargesPolicy)
	second.reload()
	forget := func(r *fixture) {
		if err := os.Remove(filepath.Join(r.dir, "basis.json")); err != nil {
			t.Fatal(err)
		}
	}
	forget(first)
	first.reload()
	if got := first.status().PolicyRevision; got != 2 {
		t.Errorf("an older file became revision %d", got)
	}
	forget(first)
	first.writeFile("policy.cedar", "permit (principal, action, resource);\n// mine")
	if err := first.node.Reload(t.Context()); !errors.Is(err, embedded.ErrOutdated) {
		t.Errorf("a file with an unknown base replaced another node's policy: %v", err)
	}
}

// The ledger's limits change only when a node loads new limits from its configuration files. They
// do not change when a node with an older effectd.yaml starts up or takes over as the leader.
func TestFailoverPreservesLimits(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	x, first, second := newNodePairWithConfigFiles(t, newService(t))
	records := func(r *fixture) int64 { return r.status().Limits.EffectRecords }
	if got := records(first); got != 10_000 {
		t.Fatalf("a file without limits has changed them to %d", got)
	}
	second.writeFile("effectd.yaml", "replicas: 1\nlimits: {effect_records: 700}\n")
	second.reload() // the node remains a standby
	eventually(t, "the changed limits apply", func() bool { return records(first) == 700 })
	wantLimit := func(when string, r *fixture) {
		t.Helper()
		if got := records(r); got != 700 {
			t.Fatalf("%s: the limit is %d", when, got)
		}
	}
	x.failOver(t, first, second)
	first.start()
	wantLimit("the second leads", second)
	x.failOver(t, second, first)
	wantLimit("the first leads, with an older file", first)
	first.stop()
	first.start()
	wantLimit("the first has started alone", first)

	first.writeFile("effectd.yaml", "replicas: 1\nlimits: {effect_records: 900}\n")
	err := first.node.Reload(t.Context())
	if !errors.Is(err, embedded.ErrOutdated) || !strings.Contains(err.Error(), "- effect_records: 700\n+ effect_records: 900") {
		t.Fatalf("reload of outdated limits returned %v", err)
	}
	if err := first.openHome().Rebase(func(b *home.Basis) { b.Limits.Number = 2 }); err != nil {
		t.Fatal(err)
	}
	if err := first.node.Reload(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := records(first); got != 900 {
		t.Errorf("the owner's limit is %d", got)
	}
}

// A user whose key was rotated on one node keeps their identity, even if a node with older
// configuration files becomes the leader.
func TestKeyRotationSurvivesFailover(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := newService(t)
	x, first, second := newNodePairWithConfigFiles(t, s)
	producer := dial(t, x.server.ClientURL(), first.dir, "producer")
	held, err := producer.Prepare(t.Context(), newChargeRequest("r", "held", 5))
	if err != nil {
		t.Fatal(err)
	}
	row := func() events.User {
		u, _ := foldAndCheck(t, readAll(t, x.attachLog(first.openHome().LedgerID()))).User("main/producer")
		return u
	}
	former := row().PublicKey
	r, err := second.openHome().Rotate("main", "producer", "")
	if err != nil {
		t.Fatal(err)
	}
	second.reload()
	is := func(when string) {
		t.Helper()
		if u := row(); u.PublicKey != r.User.PublicKey || u.ID != former {
			t.Fatalf("%s: user = %+v, want the new key and the former identity", when, u)
		}
	}
	is("the second has proposed it")
	x.failOver(t, first, second)
	first.start()
	x.failOver(t, second, first)
	is("the first leads again, with older files")
	// The server still accepts the previous key.
	e, err := producer.Admit(t.Context(), wire.AdmitRequest{EffectID: held.EffectID, BindingDigest: held.BindingDigest, SealedContext: newSealedContext("r", "held")})
	if err != nil || e.EffectID != held.EffectID {
		t.Fatalf("got %+v, %v; want the held effect", e, err)
	}
	first.addUser("late", events.RoleProducer)
	if err := first.node.Reload(t.Context()); !errors.Is(err, embedded.ErrOutdated) {
		t.Fatalf("reload of files with the previous key returned %v", err)
	}
}

// When a node starts with a different configuration directory, that directory could be a copy of
// any age. The node therefore ignores a file that matches an earlier revision, and loads a file
// only if its content is new.
func TestOldConfigCopyDoesNotRevertPolicy(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	r := startFixture(t, newService(t))
	r.stop()
	other := filepath.Join(t.TempDir(), "config")
	// This copies the whole data directory, although only the configuration files are needed.
	if err := os.CopyFS(other, os.DirFS(r.dir)); err != nil {
		t.Fatal(err)
	}
	r.start()
	r.writeFile("policy.cedar", forbidChargesPolicy)
	r.reload()
	r.stop()
	r.opts.Config = other
	for _, when := range []string{"at the first start there", "at the next"} {
		r.start()
		if got := r.status().PolicyRevision; got != 2 {
			t.Fatalf("%s an older policy became revision %d", when, got)
		}
		_, err := r.userClient("producer").Submit(t.Context(), wire.SubmitRequest{PrepareRequest: newChargeRequest("r", when, 5)})
		wantRefusal(t, err, wire.PolicyDenied)
		r.stop()
	}
	change := func(dir string) {
		t.Helper()
		if err := os.WriteFile(filepath.Join(dir, "policy.cedar"), []byte("permit (principal, action, resource);\n// new"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	r.start()
	change(other)
	if err := r.node.Reload(t.Context()); !errors.Is(err, embedded.ErrOutdated) {
		t.Errorf("reload of a change to an older policy returned %v", err)
	}
	r.stop()
	fresh := filepath.Join(t.TempDir(), "config")
	if err := os.CopyFS(fresh, os.DirFS(other)); err != nil {
		t.Fatal(err)
	}
	change(fresh)
	r.opts.Config = fresh
	r.start()
	eventually(t, "a new policy is loaded", func() bool { return r.status().PolicyRevision == 3 })
}
