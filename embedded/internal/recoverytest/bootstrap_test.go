package recoverytest

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/testkit/s3test"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

var otherRootKeys = home.RootKeys{Current: "another root key that has more than 32 characters"}

// bootstrapOnce returns the result of the first attempt.
func bootstrapOnce(ctx context.Context, o embedded.Options, create bool) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	return offline.Bootstrap(ctx, offline.BootstrapOptions{Options: o, Create: create, Waiting: func(error) { cancel() }})
}

func wantNothingPrepared(t *testing.T, o embedded.Options, create bool, reason string) {
	t.Helper()
	if err := bootstrapOnce(t.Context(), o, create); err == nil || !strings.Contains(err.Error(), reason) {
		t.Errorf("error = %v, want %q", err, reason)
	}
	if _, err := os.Stat(filepath.Join(o.Data, "anchor")); err == nil {
		t.Errorf("%s was prepared, want nothing created because of %q", o.Data, reason)
	}
}

// newEmptyNode returns a node whose data directory does not exist.
func newEmptyNode(t *testing.T, o embedded.Options) *testnode.Fixture {
	o.Data, o.Listen, o.Logger = filepath.Join(t.TempDir(), "data"), "127.0.0.1:0", testnode.NewLogger()
	r := &testnode.Fixture{TB: t, Dir: o.Data, Opts: o}
	t.Cleanup(r.Stop)
	return r
}

// Invariant M15, on the embedded server.
func TestBootstrapNeverReplacesALedger(t *testing.T) {
	t.Parallel()
	parent := t.TempDir()
	backup, anchor := filepath.Join(parent, "backup"), t.TempDir()
	first := newEmptyNode(t, embedded.Options{Backup: backup, Anchor: anchor, RootKeys: testRootKeys})
	wantNothingPrepared(t, first.Opts, true, "the backup's directory cannot be read")
	testnode.Must(t, os.Mkdir(backup, 0o700))
	wantNothingPrepared(t, first.Opts, false, "--bootstrap=create")
	testnode.Must(t, bootstrapOnce(t.Context(), first.Opts, true))
	id := first.OpenHome().LedgerID()
	first.Start()
	if ready := first.Node.Ready(); !ready.Trusted {
		t.Fatalf("the new ledger is not trusted: %s", ready.Reason)
	}
	testnode.Must(t, embedded.HooksOf(first.Node).BackUp(t.Context()))
	testnode.Must(t, bootstrapOnce(t.Context(), first.Opts, true))
	first.Stop()

	bucket := s3test.New(t)
	bucket.Inject(func(string, string) s3test.Fault { return s3test.Fail })
	unfinished := s3test.New(t)
	unfinished.Set("keyring.json", []byte("{}"))
	for reason, o := range map[string]embedded.Options{
		"is not the key that encrypted": {Backup: backup, RootKeys: otherRootKeys},
		"set EFFECTD_ROOT_KEY":          {Backup: backup},
		"no such file or directory":     {Backup: backup + "s", RootKeys: testRootKeys},
		"contains backup":               {Backup: parent, RootKeys: testRootKeys},
		"contains keyring.json":         {Backup: unfinished.URL, RootKeys: testRootKeys},
		"cannot tell whether":           {Backup: bucket.URL, RootKeys: testRootKeys},
		"the anchor of an earlier":      {Anchor: anchor},
		"is missing or empty":           {Config: t.TempDir()},
	} {
		wantNothingPrepared(t, newEmptyNode(t, o).Opts, true, reason)
	}
	withKeys := newEmptyNode(t, embedded.Options{})
	testnode.Must(t, os.CopyFS(filepath.Join(withKeys.Dir, "keys"), os.DirFS(filepath.Join(first.Dir, "keys"))))
	wantNothingPrepared(t, withKeys.Opts, true, "is a key of ledger "+string(id))

	config := t.TempDir()
	policy, err := os.ReadFile(first.OpenHome().PolicyFile())
	testnode.Must(t, errors.Join(err, os.WriteFile(filepath.Join(config, "policy.cedar"), policy, 0o600)))
	restored := newEmptyNode(t, embedded.Options{Backup: backup, Config: config, RootKeys: testRootKeys})
	testnode.Must(t, bootstrapOnce(t.Context(), restored.Opts, true))
	restored.Start()
	if ready := restored.Node.Ready(); ready.LedgerID != string(id) || !strings.Contains(ready.Reason, "confirm-place") {
		t.Errorf("ledger %s waits for %q, want ledger %s to wait for confirm-place", ready.LedgerID, ready.Reason, id)
	}
	if files, _ := os.ReadDir(config); len(files) != 1 {
		t.Errorf("the configuration directory has %v, want it unchanged", files)
	}
}

// An unbornLedger is a server that has been configured for a ledger that does not exist yet.
type unbornLedger struct {
	*testing.T
	server *testnode.ExternalServer
	keys   string           // the directory in which the keys were prepared
	opts   embedded.Options // what all nodes have in common
}

func newUnbornLedger(t *testing.T, s *testnode.Service, root home.RootKeys) *unbornLedger {
	files := &testnode.Fixture{TB: t, Dir: t.TempDir()}
	h, err := offline.PrepareKeys(files.Dir, "")
	testnode.Must(t, err)
	files.WriteFile("effectd.yaml", "replicas: 1\n")
	files.WriteFile("operations/charge.yaml", strings.NewReplacer(append(slices.Clone(testnode.ProtectedPayloadEdits), "URL", s.URL)...).Replace(testnode.ChargeContract))
	x := testnode.NewExternalServer(t, h, t.TempDir())
	return &unbornLedger{T: t, server: x, keys: files.Dir, opts: embedded.Options{Config: files.Dir, NATSURL: x.Server.ClientURL(), NKeyFile: x.KeyFile,
		RootKeys: root, Watch: true, FailoverTimeout: testnode.LongFailoverTimeout}}
}

func (l *unbornLedger) newNode() *testnode.Fixture { return newEmptyNode(l.T, l.opts) }

// bootstrapTogether starts nodes with empty directories, and checks that they have one ledger.
func (l *unbornLedger) bootstrapTogether(count int) (nodes []*testnode.Fixture) {
	l.Helper()
	ctx, cancel := context.WithTimeout(l.Context(), testnode.WaitTimeout)
	defer cancel()
	var running sync.WaitGroup
	errs := make([]error, count)
	for i := range count {
		r := l.newNode()
		nodes = append(nodes, r)
		running.Go(func() { errs[i] = offline.Bootstrap(ctx, offline.BootstrapOptions{Options: r.Opts, Create: true}) })
	}
	running.Wait()
	testnode.Must(l, errors.Join(errs...))
	for _, r := range nodes {
		if r.Start(); r.Node.Ready().LedgerID != nodes[0].Node.Ready().LedgerID {
			l.Fatalf("ledgers %s and %s, want one", r.Node.Ready().LedgerID, nodes[0].Node.Ready().LedgerID)
		}
	}
	return nodes
}

func (l *unbornLedger) charge(causal string) wire.Effect {
	l.Helper()
	producer := testnode.Dial(l, l.opts.NATSURL, l.keys, "producer")
	defer producer.Close()
	e := testnode.RetryAcrossFailover(l, func(ctx context.Context) (wire.Effect, error) {
		return producer.Submit(ctx, wire.SubmitRequest{PrepareRequest: testnode.NewProtectedCharge("run", causal), Wait: wire.WaitNone})
	})
	e = testnode.AwaitOutcome(l, producer, e.EffectID)
	testnode.WantSettled(l, e, events.OutcomeSucceeded)
	return e
}

func (l *unbornLedger) openTask() {
	testnode.MustOpenTask(l, testnode.Dial(l, l.opts.NATSURL, l.keys, "operator"), testnode.NewTaskOpenRequest("shop", 1000))
}

func hasHeadKey(r *testnode.Fixture, public string) bool {
	key, err := r.OpenHome().HeadKey()
	return err == nil && key.Verifier.String() == public
}

// The first node is lost with its disk after each step of the creation (invariant M15).
func TestNodesCreateOneLedger(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	for steps := range 5 {
		t.Run(fmt.Sprint("lost after step ", steps), func(t *testing.T) {
			t.Parallel()
			s := testnode.NewService(t)
			l := newUnbornLedger(t, s, []home.RootKeys{testRootKeys, {}}[steps%2])
			if lost, left := l.newNode(), steps; steps > 0 {
				killed := errors.New("killed")
				lost.Opts.Private.Step = func(step string) error {
					if step == "look for an earlier ledger" {
						return nil // nothing has been written yet
					}
					left--
					if left == 0 {
						return killed
					}
					return nil
				}
				if err := bootstrapOnce(t.Context(), lost.Opts, true); !errors.Is(err, killed) {
					t.Fatalf("error = %v, want the interruption", err)
				}
			}
			nodes := l.bootstrapTogether(3)
			l.openTask()
			l.charge("1")
			s.CheckSends(t, 1)
			if status := nodes[0].Node.Standing(); status.Heads.Key == "" {
				t.Errorf("heads = %+v, want the leader to have the signing key", status.Heads)
			}
		})
	}
}

// Every node is replaced, and the keys are rotated on a standby (invariants M15 and M16).
func TestNodesAreInterchangeable(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := testnode.NewService(t)
	l := newUnbornLedger(t, s, testRootKeys)
	bucket := s3test.New(t)
	l.opts.Backup = bucket.URL
	nodes := l.bootstrapTogether(2)
	l.openTask()
	before := l.charge("1")
	testnode.Must(t, embedded.HooksOf(nodes[0].Node).BackUp(t.Context()))

	payloads, err := nodes[1].OpenHome().RotatePayloads()
	testnode.Must(t, err)
	heads, err := nodes[1].OpenHome().RotateHeads()
	testnode.Must(t, err)
	testnode.Must(t, nodes[1].Node.ApplyRequests(t.Context()))
	testnode.Eventually(t, "the other node follows the rotation", func() bool {
		changes, _ := nodes[0].OpenHome().KeyChanges()
		return hasHeadKey(nodes[0], heads.PublicKey) && slices.Contains(changes, payloads)
	})
	l.charge("2")
	nodes[0].Stop()
	testnode.Must(t, embedded.HooksOf(nodes[1].Node).BackUp(t.Context()))
	nodes[1].Stop()

	wrong := l.newNode()
	wrong.Opts.RootKeys = otherRootKeys
	wantNothingPrepared(t, wrong.Opts, true, "check EFFECTD_ROOT_KEY")
	_, foreign, _ := startLedgerWithKeyring(t)
	wrong.Opts.RootKeys, wrong.Opts.Backup = testRootKeys, foreign.URL
	wantNothingPrepared(t, wrong.Opts, false, "created by mistake")
	replacement := l.bootstrapTogether(1)[0]
	if again := l.charge("1"); again.EffectID != before.EffectID || !hasHeadKey(replacement, heads.PublicKey) {
		t.Errorf("effect = %s, want %s from a node with the current keys", again.EffectID, before.EffectID)
	}
	l.charge("3")
	s.CheckSends(t, 3)
	testnode.Must(t, embedded.HooksOf(replacement.Node).BackUp(t.Context()))

	// The server loses everything. Neither a running node nor a single stream allows a new ledger.
	js := l.server.Connect()
	names := js.StreamNames(t.Context())
	unaware := l.newNode()
	unaware.Opts.Backup = ""
	var streams []string
	for name := range names.Name() {
		streams = append(streams, name)
	}
	replacement.Stop()
	testnode.Must(t, js.DeleteStream(t.Context(), wire.LogStream))
	wantNothingPrepared(t, unaware.Opts, true, "streams of an earlier ledger")
	for _, name := range slices.DeleteFunc(streams, func(name string) bool { return name == wire.LogStream }) {
		testnode.Must(t, js.DeleteStream(t.Context(), name))
	}
	replacement.Start()
	wantNothingPrepared(t, unaware.Opts, true, "is running")
	wantNothingPrepared(t, l.newNode().Opts, false, "is running")
	id := replacement.Node.Ready().LedgerID
	replacement.Stop()
	for _, r := range l.bootstrapTogether(2) {
		if ready := r.Node.Ready(); ready.LedgerID != id || !strings.Contains(ready.Reason, "confirm-place") {
			t.Errorf("ledger %s waits for %q, want ledger %s to wait for confirm-place", ready.LedgerID, ready.Reason, id)
		}
	}
}

// Invariant M16.
func TestNodeWithoutKeysDoesNotLead(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := testnode.NewService(t)
	x, leader, keyless := testnode.StartLeaderAndStandby(t, s, testnode.ProtectedPayloadEdits...)
	isReported := func() bool { return strings.Contains(keyless.Node.Standing().Troubles, "payload.xk") }
	if !isReported() {
		t.Fatalf("troubles = %q, want the missing payload key", keyless.Node.Standing().Troubles)
	}
	x.FailOver(t, leader, keyless)
	leader.Start()
	testnode.Eventually(t, "the node with the keys leads again", leader.Node.Writes)

	key, err := os.ReadFile(leader.OpenHome().PayloadKeyFile())
	testnode.Must(t, err)
	keyless.WriteFile("keys/payload.xk", string(key))
	testnode.Eventually(t, "the copied key ends the problem", func() bool { return !isReported() })
}

// Ledgers on embedded servers have only the backup's location in common (invariant M15).
func TestOneLedgerClaimsBackupLocation(t *testing.T) {
	t.Parallel()
	bucket := s3test.New(t)
	options := embedded.Options{Backup: bucket.URL, RootKeys: testRootKeys}
	failWrites := func(method, _ string) s3test.Fault {
		return map[bool]s3test.Fault{true: s3test.Fail}[method == http.MethodPut]
	}
	bucket.Inject(failWrites)
	nodes := []*testnode.Fixture{newEmptyNode(t, options), newEmptyNode(t, options)}
	if err := bootstrapOnce(t.Context(), nodes[0].Opts, true); err == nil || !strings.Contains(err.Error(), "cannot be written") {
		t.Fatalf("error = %v, want no ledger while its claim cannot be written", err)
	}

	// The second node creates its ledger after the first one has found the location empty.
	bucket.Inject(nil)
	nodes[0].Opts.Private.Step = func(string) error { return bootstrapOnce(t.Context(), nodes[1].Opts, true) }
	if err := bootstrapOnce(t.Context(), nodes[0].Opts, true); err == nil || !strings.Contains(err.Error(), "has been claimed by ledger") {
		t.Errorf("error = %v, want the other node's claim", err)
	}
	if got := bucket.Objects(""); len(got) != 1 || len(bucket.Objects(".ledger-"+string(nodes[1].OpenHome().LedgerID()))) != 1 {
		t.Errorf("objects = %v, want only the claim of the ledger that exists", got)
	}

	// The ledger has no backup yet when its disk is lost.
	wantNothingPrepared(t, newEmptyNode(t, options).Opts, true, "has been claimed by ledger")
	nodes[1].Start()
	testnode.Must(t, embedded.HooksOf(nodes[1].Node).BackUp(t.Context()))
	if err := bootstrapOnce(t.Context(), nodes[0].Opts, true); err == nil || !strings.Contains(err.Error(), "use an empty data directory") {
		t.Errorf("error = %v, want the node that lost to stop, and to say why", err)
	}
	options.Backup = t.TempDir()
	testnode.Must(t, bootstrapOnce(t.Context(), newEmptyNode(t, options).Opts, true))
	wantNothingPrepared(t, newEmptyNode(t, options).Opts, true, "has been claimed by ledger")
}

// The server's store is rolled back, and the only node is replaced, so only the backup knows of a send.
func TestEmptyNodeInheritsBackupAsMark(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	for _, fault := range []string{"unreachable", "emptied", "mistyped", "unset", "unmounted", "renamed", "join"} {
		t.Run(fault, func(t *testing.T) {
			t.Parallel()
			l, bucket, snapshot := newUnbornLedger(t, testnode.NewService(t), testRootKeys), s3test.New(t), t.TempDir()
			backup := bucket.URL
			if fault == "unmounted" {
				backup = t.TempDir()
			}
			l.opts.Backup = backup
			first, store := l.bootstrapTogether(1)[0], l.server.Options.StoreDir
			l.openTask()
			testnode.Must(t, embedded.HooksOf(first.Node).BackUp(t.Context()))
			first.Stop()
			l.server.Stop()
			testnode.Must(t, os.CopyFS(snapshot, os.DirFS(store)))
			l.server.Start()
			first.Start()
			l.charge("1")
			testnode.Must(t, embedded.HooksOf(first.Node).BackUp(t.Context()))
			first.Stop()
			l.server.Stop()
			testnode.Must(t, errors.Join(os.RemoveAll(store), os.CopyFS(store, os.DirFS(snapshot))))
			l.server.Start()

			want := "cannot be read"
			switch fault {
			case "unreachable":
				bucket.Inject(func(string, string) s3test.Fault { return s3test.Fail })
			case "emptied":
				bucket.Clear()
			case "unmounted":
				testnode.Must(t, errors.Join(os.RemoveAll(backup), os.Mkdir(backup, 0o700)))
			case "renamed": // neither location can be read
				other := s3test.New(t)
				for _, b := range []*s3test.Bucket{bucket, other} {
					b.Inject(func(string, string) s3test.Fault { return s3test.Fail })
				}
				backup, l.opts.Backup = other.URL, other.URL
			case "join":
				_, err := offline.Join(t.Context(), offline.JoinOptions{Data: t.TempDir(), NATSURL: l.opts.NATSURL, NKeyFile: l.opts.NKeyFile})
				if err == nil || !strings.Contains(err.Error(), backup) {
					t.Errorf("error = %v, want a refusal that names %s", err, backup)
				}
				return
			case "unset":
				l.opts.Backup, want = "", "effectd recover"
			default:
				l.opts.Backup, want = s3test.New(t).URL, "effectd recover"
			}
			if ready := l.bootstrapTogether(1)[0].Node.Ready(); ready.Trusted || !strings.Contains(ready.Reason, backup) || !strings.Contains(ready.Reason, want) {
				t.Errorf("trusted = %v because of %q, want a refusal that names %s and has %q", ready.Trusted, ready.Reason, backup, want)
			}
		})
	}
}
