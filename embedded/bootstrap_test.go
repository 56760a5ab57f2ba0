package embedded_test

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
	"github.com/effectd/effectd/embedded/internal/s3test"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/tiertest"
	"github.com/effectd/effectd/events/wire"
)

var otherRootKeys = home.RootKeys{Current: "another root key that has more than 32 characters"}

// bootstrapOnce returns the result of the first attempt.
func bootstrapOnce(ctx context.Context, o embedded.Options, create bool) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	return embedded.Bootstrap(ctx, embedded.BootstrapOptions{Options: o, Create: create, Waiting: func(error) { cancel() }})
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
func newEmptyNode(t *testing.T, o embedded.Options) *fixture {
	o.Data, o.Listen, o.Logger = filepath.Join(t.TempDir(), "data"), "127.0.0.1:0", newTestLogger()
	r := &fixture{TB: t, dir: o.Data, opts: o}
	t.Cleanup(r.stop)
	return r
}

// Invariant M15, on the embedded server.
func TestBootstrapNeverReplacesALedger(t *testing.T) {
	t.Parallel()
	parent := t.TempDir()
	backup, anchor := filepath.Join(parent, "backup"), t.TempDir()
	first := newEmptyNode(t, embedded.Options{Backup: backup, Anchor: anchor, RootKeys: testRootKeys})
	wantNothingPrepared(t, first.opts, true, "the backup's directory cannot be read")
	must(t, os.Mkdir(backup, 0o700))
	wantNothingPrepared(t, first.opts, false, "--bootstrap=create")
	must(t, bootstrapOnce(t.Context(), first.opts, true))
	id := first.openHome().LedgerID()
	first.start()
	if ready := first.node.Ready(); !ready.Trusted {
		t.Fatalf("the new ledger is not trusted: %s", ready.Reason)
	}
	must(t, first.node.BackUp(t.Context()))
	must(t, bootstrapOnce(t.Context(), first.opts, true))
	first.stop()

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
		wantNothingPrepared(t, newEmptyNode(t, o).opts, true, reason)
	}
	withKeys := newEmptyNode(t, embedded.Options{})
	must(t, os.CopyFS(filepath.Join(withKeys.dir, "keys"), os.DirFS(filepath.Join(first.dir, "keys"))))
	wantNothingPrepared(t, withKeys.opts, true, "is a key of ledger "+string(id))

	config := t.TempDir()
	policy, err := os.ReadFile(first.openHome().PolicyFile())
	must(t, errors.Join(err, os.WriteFile(filepath.Join(config, "policy.cedar"), policy, 0o600)))
	restored := newEmptyNode(t, embedded.Options{Backup: backup, Config: config, RootKeys: testRootKeys})
	must(t, bootstrapOnce(t.Context(), restored.opts, true))
	restored.start()
	if ready := restored.node.Ready(); ready.LedgerID != string(id) || !strings.Contains(ready.Reason, "confirm-place") {
		t.Errorf("ledger %s waits for %q, want ledger %s to wait for confirm-place", ready.LedgerID, ready.Reason, id)
	}
	if files, _ := os.ReadDir(config); len(files) != 1 {
		t.Errorf("the configuration directory has %v, want it unchanged", files)
	}
}

// An unbornLedger is a server that has been configured for a ledger that does not exist yet.
type unbornLedger struct {
	*testing.T
	server *externalServer
	keys   string           // the directory in which the keys were prepared
	opts   embedded.Options // what all nodes have in common
}

func newUnbornLedger(t *testing.T, s *fakePaymentService, root home.RootKeys) *unbornLedger {
	files := &fixture{TB: t, dir: t.TempDir()}
	h, err := embedded.PrepareKeys(files.dir, "")
	must(t, err)
	files.writeFile("effectd.yaml", "replicas: 1\n")
	files.writeFile("operations/charge.yaml", strings.NewReplacer(append(slices.Clone(protectedPayloadEdits), "URL", s.URL)...).Replace(chargeContract))
	x := newExternalServer(t, h, t.TempDir())
	return &unbornLedger{T: t, server: x, keys: files.dir, opts: embedded.Options{Config: files.dir, NATSURL: x.server.ClientURL(), NKeyFile: x.keyFile,
		RootKeys: root, Watch: true, FailoverTimeout: longFailoverTimeout}}
}

func (l *unbornLedger) newNode() *fixture { return newEmptyNode(l.T, l.opts) }

// bootstrapTogether starts nodes with empty directories, and checks that they have one ledger.
func (l *unbornLedger) bootstrapTogether(count int) (nodes []*fixture) {
	l.Helper()
	ctx, cancel := context.WithTimeout(l.Context(), waitTimeout)
	defer cancel()
	var running sync.WaitGroup
	errs := make([]error, count)
	for i := range count {
		r := l.newNode()
		nodes = append(nodes, r)
		running.Go(func() { errs[i] = embedded.Bootstrap(ctx, embedded.BootstrapOptions{Options: r.opts, Create: true}) })
	}
	running.Wait()
	must(l, errors.Join(errs...))
	for _, r := range nodes {
		if r.start(); r.node.Ready().LedgerID != nodes[0].node.Ready().LedgerID {
			l.Fatalf("ledgers %s and %s, want one", r.node.Ready().LedgerID, nodes[0].node.Ready().LedgerID)
		}
	}
	return nodes
}

func (l *unbornLedger) charge(causal string) wire.Effect {
	l.Helper()
	producer := dial(l, l.opts.NATSURL, l.keys, "producer")
	defer producer.Close()
	e := retryAcrossFailover(l, func(ctx context.Context) (wire.Effect, error) {
		return producer.Submit(ctx, wire.SubmitRequest{PrepareRequest: newProtectedCharge("run", causal), Wait: wire.WaitNone})
	})
	e = awaitOutcome(l, producer, e.EffectID)
	wantSettled(l, e, events.OutcomeSucceeded)
	return e
}

func (l *unbornLedger) openTask() {
	mustOpenTask(l, dial(l, l.opts.NATSURL, l.keys, "operator"), newTaskOpenRequest("shop", 1000))
}

func hasHeadKey(r *fixture, public string) bool {
	key, err := r.openHome().HeadKey()
	return err == nil && key.Verifier.String() == public
}

// The first node is lost with its disk after each step of the creation (invariant M15).
func TestNodesCreateOneLedger(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	for steps := range 5 {
		t.Run(fmt.Sprint("lost after step ", steps), func(t *testing.T) {
			t.Parallel()
			s := newService(t)
			l := newUnbornLedger(t, s, []home.RootKeys{testRootKeys, {}}[steps%2])
			if lost, left := l.newNode(), steps; steps > 0 {
				killed := errors.New("killed")
				embedded.OnStep(&lost.opts, func(step string) error {
					if step == "look for an earlier ledger" {
						return nil // nothing has been written yet
					}
					if left--; left == 0 {
						return killed
					}
					return nil
				})
				if err := bootstrapOnce(t.Context(), lost.opts, true); !errors.Is(err, killed) {
					t.Fatalf("error = %v, want the interruption", err)
				}
			}
			nodes := l.bootstrapTogether(3)
			l.openTask()
			l.charge("1")
			s.checkSends(t, 1)
			if status := nodes[0].node.Standing(); status.Heads.Key == "" {
				t.Errorf("heads = %+v, want the leader to have the signing key", status.Heads)
			}
		})
	}
}

// Every node is replaced, and the keys are rotated on a standby (invariants M15 and M16).
func TestNodesAreInterchangeable(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := newService(t)
	l := newUnbornLedger(t, s, testRootKeys)
	bucket := s3test.New(t)
	l.opts.Backup = bucket.URL
	nodes := l.bootstrapTogether(2)
	l.openTask()
	before := l.charge("1")
	must(t, nodes[0].node.BackUp(t.Context()))

	payloads, err := nodes[1].openHome().RotatePayloads()
	must(t, err)
	heads, err := nodes[1].openHome().RotateHeads()
	must(t, err)
	must(t, nodes[1].node.ApplyRequests(t.Context()))
	eventually(t, "the other node follows the rotation", func() bool {
		changes, _ := nodes[0].openHome().KeyChanges()
		return hasHeadKey(nodes[0], heads.PublicKey) && slices.Contains(changes, payloads)
	})
	l.charge("2")
	nodes[0].stop()
	must(t, nodes[1].node.BackUp(t.Context()))
	nodes[1].stop()

	wrong := l.newNode()
	wrong.opts.RootKeys = otherRootKeys
	wantNothingPrepared(t, wrong.opts, true, "check EFFECTD_ROOT_KEY")
	_, foreign, _ := startLedgerWithKeyring(t)
	wrong.opts.RootKeys, wrong.opts.Backup = testRootKeys, foreign.URL
	wantNothingPrepared(t, wrong.opts, false, "created by mistake")
	replacement := l.bootstrapTogether(1)[0]
	if again := l.charge("1"); again.EffectID != before.EffectID || !hasHeadKey(replacement, heads.PublicKey) {
		t.Errorf("effect = %s, want %s from a node with the current keys", again.EffectID, before.EffectID)
	}
	l.charge("3")
	s.checkSends(t, 3)
	must(t, replacement.node.BackUp(t.Context()))

	// The server loses everything. Neither a running node nor a single stream allows a new ledger.
	js := l.server.connect()
	names := js.StreamNames(t.Context())
	unaware := l.newNode()
	unaware.opts.Backup = ""
	var streams []string
	for name := range names.Name() {
		streams = append(streams, name)
	}
	replacement.stop()
	must(t, js.DeleteStream(t.Context(), wire.LogStream))
	wantNothingPrepared(t, unaware.opts, true, "streams of an earlier ledger")
	for _, name := range slices.DeleteFunc(streams, func(name string) bool { return name == wire.LogStream }) {
		must(t, js.DeleteStream(t.Context(), name))
	}
	replacement.start()
	wantNothingPrepared(t, unaware.opts, true, "is running")
	wantNothingPrepared(t, l.newNode().opts, false, "is running")
	id := replacement.node.Ready().LedgerID
	replacement.stop()
	for _, r := range l.bootstrapTogether(2) {
		if ready := r.node.Ready(); ready.LedgerID != id || !strings.Contains(ready.Reason, "confirm-place") {
			t.Errorf("ledger %s waits for %q, want ledger %s to wait for confirm-place", ready.LedgerID, ready.Reason, id)
		}
	}
}

// Invariant M16.
func TestNodeWithoutKeysDoesNotLead(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	s := newService(t)
	x, leader, keyless := startLeaderAndStandby(t, s, protectedPayloadEdits...)
	isReported := func() bool { return strings.Contains(keyless.node.Standing().Troubles, "payload.xk") }
	if !isReported() {
		t.Fatalf("troubles = %q, want the missing payload key", keyless.node.Standing().Troubles)
	}
	x.failOver(t, leader, keyless)
	leader.start()
	eventually(t, "the node with the keys leads again", leader.node.Writes)

	key, err := os.ReadFile(leader.openHome().PayloadKeyFile())
	must(t, err)
	keyless.writeFile("keys/payload.xk", string(key))
	eventually(t, "the copied key ends the problem", func() bool { return !isReported() })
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
	nodes := []*fixture{newEmptyNode(t, options), newEmptyNode(t, options)}
	if err := bootstrapOnce(t.Context(), nodes[0].opts, true); err == nil || !strings.Contains(err.Error(), "cannot be written") {
		t.Fatalf("error = %v, want no ledger while its claim cannot be written", err)
	}

	// The second node creates its ledger after the first one has found the location empty.
	bucket.Inject(nil)
	embedded.OnStep(&nodes[0].opts, func(string) error { return bootstrapOnce(t.Context(), nodes[1].opts, true) })
	if err := bootstrapOnce(t.Context(), nodes[0].opts, true); err == nil || !strings.Contains(err.Error(), "has been claimed by ledger") {
		t.Errorf("error = %v, want the other node's claim", err)
	}
	if got := bucket.Objects(""); len(got) != 1 || len(bucket.Objects(".ledger-"+string(nodes[1].openHome().LedgerID()))) != 1 {
		t.Errorf("objects = %v, want only the claim of the ledger that exists", got)
	}

	// The ledger has no backup yet when its disk is lost.
	wantNothingPrepared(t, newEmptyNode(t, options).opts, true, "has been claimed by ledger")
	nodes[1].start()
	must(t, nodes[1].node.BackUp(t.Context()))
	if err := bootstrapOnce(t.Context(), nodes[0].opts, true); err == nil || !strings.Contains(err.Error(), "use an empty data directory") {
		t.Errorf("error = %v, want the node that lost to stop, and to say why", err)
	}
	options.Backup = t.TempDir()
	must(t, bootstrapOnce(t.Context(), newEmptyNode(t, options).opts, true))
	wantNothingPrepared(t, newEmptyNode(t, options).opts, true, "has been claimed by ledger")
}

// The server's store is rolled back, and the only node is replaced, so only the backup knows of a send.
func TestEmptyNodeInheritsBackupAsMark(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	for _, fault := range []string{"unreachable", "emptied", "mistyped", "unset", "unmounted", "renamed", "join"} {
		t.Run(fault, func(t *testing.T) {
			t.Parallel()
			l, bucket, snapshot := newUnbornLedger(t, newService(t), testRootKeys), s3test.New(t), t.TempDir()
			backup := bucket.URL
			if fault == "unmounted" {
				backup = t.TempDir()
			}
			l.opts.Backup = backup
			first, store := l.bootstrapTogether(1)[0], l.server.options.StoreDir
			l.openTask()
			must(t, first.node.BackUp(t.Context()))
			first.stop()
			l.server.stop()
			must(t, os.CopyFS(snapshot, os.DirFS(store)))
			l.server.start()
			first.start()
			l.charge("1")
			must(t, first.node.BackUp(t.Context()))
			first.stop()
			l.server.stop()
			must(t, errors.Join(os.RemoveAll(store), os.CopyFS(store, os.DirFS(snapshot))))
			l.server.start()

			want := "cannot be read"
			switch fault {
			case "unreachable":
				bucket.Inject(func(string, string) s3test.Fault { return s3test.Fail })
			case "emptied":
				bucket.Clear()
			case "unmounted":
				must(t, errors.Join(os.RemoveAll(backup), os.Mkdir(backup, 0o700)))
			case "renamed": // neither location can be read
				other := s3test.New(t)
				for _, b := range []*s3test.Bucket{bucket, other} {
					b.Inject(func(string, string) s3test.Fault { return s3test.Fail })
				}
				backup, l.opts.Backup = other.URL, other.URL
			case "join":
				_, err := embedded.Join(t.Context(), embedded.JoinOptions{Data: t.TempDir(), NATSURL: l.opts.NATSURL, NKeyFile: l.opts.NKeyFile})
				if err == nil || !strings.Contains(err.Error(), backup) {
					t.Errorf("error = %v, want a refusal that names %s", err, backup)
				}
				return
			case "unset":
				l.opts.Backup, want = "", "effectd recover"
			default:
				l.opts.Backup, want = s3test.New(t).URL, "effectd recover"
			}
			if ready := l.bootstrapTogether(1)[0].node.Ready(); ready.Trusted || !strings.Contains(ready.Reason, backup) || !strings.Contains(ready.Reason, want) {
				t.Errorf("trusted = %v because of %q, want a refusal that names %s and has %q", ready.Trusted, ready.Reason, backup, want)
			}
		})
	}
}
