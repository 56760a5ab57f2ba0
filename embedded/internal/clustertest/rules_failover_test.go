package clustertest

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/rulesync"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// newNodePairWithConfigFiles returns two nodes that both have the configuration files.
func newNodePairWithConfigFiles(t *testing.T, s *testnode.Service) (x *testnode.ExternalServer, first, second *testnode.Fixture) {
	t.Helper()
	x, first, second = testnode.StartLeaderAndStandby(t, s)
	for _, name := range []string{"users.yaml", "policy.cedar", "operations", "keys"} {
		if out, err := exec.Command("cp", "-a", filepath.Join(first.Dir, name), second.Dir+"/").CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	second.Reload()
	return x, first, second
}

// A node does not load its configuration files when it takes over as the leader, because they may
// be outdated. Likewise, restarting a leader or a standby does not revert the rules that another
// node has loaded.
func TestFailoverPreservesRules(t *testing.T) {
	t.Parallel()
	s := testnode.NewService(t)
	x, first, second := newNodePairWithConfigFiles(t, s)
	second.AddUser("leaves", events.RoleProducer)
	second.WriteFile("policy.cedar", testnode.ForbidChargesPolicy)
	second.Reload() // the node remains a standby
	if second.Node.Writes() {
		t.Fatal("a node took over to load its files")
	}
	if err := second.OpenHome().RemoveUser("main", "leaves"); err != nil {
		t.Fatal(err)
	}
	second.Reload()
	rules := func() [2]int {
		entries := testnode.ReadAll(t, x.AttachLog(first.OpenHome().LedgerID()))
		return [2]int{testnode.CountEvents(entries, events.TypePolicyChanged, ""), testnode.CountEvents(entries, events.TypeAccessChanged, "")}
	}
	want := rules()
	forbidden := func(when string) {
		t.Helper()
		if got := rules(); got != want {
			t.Fatalf("%s: %v changes of policy and users, want %v", when, got, want)
		}
		producer := testnode.Dial(t, x.Server.ClientURL(), first.Dir, "producer")
		_, err := producer.Submit(t.Context(), wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", when, 5)})
		testnode.WantRefusal(t, err, wire.PolicyDenied)
	}
	x.FailOver(t, first, second)
	first.Start() // The node rejoins as a standby, with outdated configuration files.
	forbidden("the second leads")
	x.FailOver(t, second, first)
	forbidden("the first leads, with older files")
	first.Stop()
	first.Start()
	forbidden("the first has started alone, with older files")
	s.CheckSends(t, 0)
}

// If you edit a file that is based on an outdated revision, the reload is refused with an error
// that includes a diff. You must either fetch the current revision from the log or force the
// change.
func TestEditToOutdatedFileIsRefused(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	_, first, second := newNodePairWithConfigFiles(t, testnode.NewService(t))
	second.WriteFile("policy.cedar", testnode.ForbidChargesPolicy)
	second.Reload()
	first.Reload() // Reloading succeeds, because the outdated file has not been edited.
	permits := "permit (principal, action, resource);\n// mine"
	first.WriteFile("policy.cedar", permits)
	err := first.Node.Reload(t.Context())
	if !errors.Is(err, rulesync.ErrOutdated) {
		t.Fatal(err)
	}
	for _, words := range []string{"policy.cedar", "revision 2", "revision 1", "- @id(\"no-charges\") forbid", "+ // mine", "policy fetch", "policy apply --replace"} {
		if !strings.Contains(err.Error(), words) {
			t.Errorf("%q is missing: %v", words, err)
		}
	}
	first.Stop()
	// The node tries to apply the refused change again at startup, but still serves requests.
	first.Start()
	testnode.Eventually(t, "the log's policy applies", func() bool { return first.Status().PolicyRevision == 2 })
	if err := first.OpenHome().Rebase(func(b *home.Basis) { b.Policy.Number = 2 }); err != nil {
		t.Fatal(err)
	}
	testnode.Eventually(t, "it is loaded", func() bool { return first.Node.Reload(t.Context()) == nil })
	testnode.Eventually(t, "the file's policy applies", func() bool { return second.Status().PolicyRevision == 3 })
}

// A data directory from version 0.1.0 does not record which revision each configuration file is
// based on, so the node looks up those revisions in the log.
func TestMissingBaseRevisionsAreFoundInLog(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	_, first, second := newNodePairWithConfigFiles(t, testnode.NewService(t))
	second.WriteFile("policy.cedar", testnode.ForbidChargesPolicy)
	second.Reload()
	forget := func(r *testnode.Fixture) {
		if err := os.Remove(filepath.Join(r.Dir, "basis.json")); err != nil {
			t.Fatal(err)
		}
	}
	forget(first)
	first.Reload()
	if got := first.Status().PolicyRevision; got != 2 {
		t.Errorf("an older file became revision %d", got)
	}
	forget(first)
	first.WriteFile("policy.cedar", "permit (principal, action, resource);\n// mine")
	if err := first.Node.Reload(t.Context()); !errors.Is(err, rulesync.ErrOutdated) {
		t.Errorf("a file with an unknown base replaced another node's policy: %v", err)
	}
}

// The ledger's limits change only when a node loads new limits from its configuration files. They
// do not change when a node with an older effectd.yaml starts up or takes over as the leader.
func TestFailoverPreservesLimits(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	x, first, second := newNodePairWithConfigFiles(t, testnode.NewService(t))
	records := func(r *testnode.Fixture) int64 { return r.Status().Limits.EffectRecords }
	if got := records(first); got != 10_000 {
		t.Fatalf("a file without limits has changed them to %d", got)
	}
	second.WriteFile("effectd.yaml", "replicas: 1\nlimits: {effect_records: 700}\n")
	second.Reload() // the node remains a standby
	testnode.Eventually(t, "the changed limits apply", func() bool { return records(first) == 700 })
	wantLimit := func(when string, r *testnode.Fixture) {
		t.Helper()
		if got := records(r); got != 700 {
			t.Fatalf("%s: the limit is %d", when, got)
		}
	}
	x.FailOver(t, first, second)
	first.Start()
	wantLimit("the second leads", second)
	x.FailOver(t, second, first)
	wantLimit("the first leads, with an older file", first)
	first.Stop()
	first.Start()
	wantLimit("the first has started alone", first)

	first.WriteFile("effectd.yaml", "replicas: 1\nlimits: {effect_records: 900}\n")
	err := first.Node.Reload(t.Context())
	if !errors.Is(err, rulesync.ErrOutdated) || !strings.Contains(err.Error(), "- effect_records: 700\n+ effect_records: 900") {
		t.Fatalf("reload of outdated limits returned %v", err)
	}
	if err := first.OpenHome().Rebase(func(b *home.Basis) { b.Limits.Number = 2 }); err != nil {
		t.Fatal(err)
	}
	if err := first.Node.Reload(t.Context()); err != nil {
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
	s := testnode.NewService(t)
	x, first, second := newNodePairWithConfigFiles(t, s)
	producer := testnode.Dial(t, x.Server.ClientURL(), first.Dir, "producer")
	held, err := producer.Prepare(t.Context(), testnode.NewChargeRequest("r", "held", 5))
	if err != nil {
		t.Fatal(err)
	}
	row := func() events.User {
		u, _ := testnode.FoldAndCheck(t, testnode.ReadAll(t, x.AttachLog(first.OpenHome().LedgerID()))).User("main/producer")
		return u
	}
	former := row().PublicKey
	r, err := second.OpenHome().RotateUntil("main", "producer", "", 0)
	if err != nil {
		t.Fatal(err)
	}
	second.Reload()
	is := func(when string) {
		t.Helper()
		if u := row(); u.PublicKey != r.User.PublicKey || u.ID != former {
			t.Fatalf("%s: user = %+v, want the new key and the former identity", when, u)
		}
	}
	is("the second has proposed it")
	x.FailOver(t, first, second)
	first.Start()
	x.FailOver(t, second, first)
	is("the first leads again, with older files")
	// The server still accepts the previous key.
	e, err := producer.Admit(t.Context(), wire.AdmitRequest{EffectID: held.EffectID, BindingDigest: held.BindingDigest, SealedContext: testnode.NewSealedContext("r", "held")})
	if err != nil || e.EffectID != held.EffectID {
		t.Fatalf("got %+v, %v; want the held effect", e, err)
	}
	first.AddUser("late", events.RoleProducer)
	if err := first.Node.Reload(t.Context()); !errors.Is(err, rulesync.ErrOutdated) {
		t.Fatalf("reload of files with the previous key returned %v", err)
	}
}

// When a node starts with a different configuration directory, that directory could be a copy of
// any age. The node therefore ignores a file that matches an earlier revision, and loads a file
// only if its content is new.
func TestOldConfigCopyDoesNotRevertPolicy(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	r := testnode.Start(t, testnode.NewService(t))
	r.Stop()
	other := filepath.Join(t.TempDir(), "config")
	// This copies the whole data directory, although only the configuration files are needed.
	if err := os.CopyFS(other, os.DirFS(r.Dir)); err != nil {
		t.Fatal(err)
	}
	r.Start()
	r.WriteFile("policy.cedar", testnode.ForbidChargesPolicy)
	r.Reload()
	r.Stop()
	r.Opts.Config = other
	for _, when := range []string{"at the first start there", "at the next"} {
		r.Start()
		if got := r.Status().PolicyRevision; got != 2 {
			t.Fatalf("%s an older policy became revision %d", when, got)
		}
		_, err := r.UserClient("producer").Submit(t.Context(), wire.SubmitRequest{PrepareRequest: testnode.NewChargeRequest("r", when, 5)})
		testnode.WantRefusal(t, err, wire.PolicyDenied)
		r.Stop()
	}
	change := func(dir string) {
		t.Helper()
		if err := os.WriteFile(filepath.Join(dir, "policy.cedar"), []byte("permit (principal, action, resource);\n// new"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	r.Start()
	change(other)
	if err := r.Node.Reload(t.Context()); !errors.Is(err, rulesync.ErrOutdated) {
		t.Errorf("reload of a change to an older policy returned %v", err)
	}
	r.Stop()
	fresh := filepath.Join(t.TempDir(), "config")
	if err := os.CopyFS(fresh, os.DirFS(other)); err != nil {
		t.Fatal(err)
	}
	change(fresh)
	r.Opts.Config = fresh
	r.Start()
	testnode.Eventually(t, "a new policy is loaded", func() bool { return r.Status().PolicyRevision == 3 })
}
