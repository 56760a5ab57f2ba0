package recoverytest

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/client"
	"github.com/effectd/effectd/events/wire"
)

// A disk is a part of a deployment that can be rolled back or lost on its own.
type disk struct {
	name, dir string
	sends     map[string]bool // the requests of whose send the disk has evidence
	snapshots []diskSnapshot
}

// A diskSnapshot imitates a block-level snapshot. It keeps a hard link to each file, so that
// restoring it brings back the same inodes and creation times.
type diskSnapshot struct {
	at    int // the number of requests so far
	links string
	files map[string][]byte // nil for a directory
	sends map[string]bool
}

func (d *disk) snapshot(t testing.TB, at int) {
	s := diskSnapshot{at: at, links: t.TempDir(), files: map[string][]byte{}, sends: maps.Clone(d.sends)}
	testnode.Must(t, fs.WalkDir(os.DirFS(d.dir), ".", func(name string, e fs.DirEntry, err error) error {
		s.files[name] = nil
		if err != nil || e.IsDir() {
			return errors.Join(err, os.MkdirAll(filepath.Join(s.links, name), 0o700))
		}
		text, err := os.ReadFile(filepath.Join(d.dir, name))
		s.files[name] = append([]byte{}, text...)
		return errors.Join(err, os.Link(filepath.Join(d.dir, name), filepath.Join(s.links, name)))
	}))
	d.snapshots = append(d.snapshots, s)
}

// restore rolls the disk back. A copy consists of new files.
func (d *disk) restore(t testing.TB, s diskSnapshot, asCopy bool) {
	d.lose(t)
	for _, name := range slices.Sorted(maps.Keys(s.files)) {
		path := filepath.Join(d.dir, name)
		if s.files[name] == nil {
			testnode.Must(t, os.MkdirAll(path, 0o700))
			continue
		}
		if !asCopy {
			testnode.Must(t, os.Link(filepath.Join(s.links, name), path))
		}
		testnode.Must(t, os.WriteFile(path, s.files[name], 0o600))
	}
	d.sends = maps.Clone(s.sends)
}

// lose leaves an empty mount point.
func (d *disk) lose(t testing.TB) {
	testnode.Must(t, errors.Join(os.RemoveAll(d.dir), os.Mkdir(d.dir, 0o700)))
	d.sends = nil
}

// A deployedNode is a node and its disks.
type deployedNode struct {
	*testnode.Fixture
	data, anchor, backup *disk // the anchor may be the data disk, and the backup may be nil
}

// A simWorld is a deployment whose service performs every request that it receives, and keeps the
// true record of them.
type simWorld struct {
	*testing.T
	// hasLostHistory is set after an undetected rollback. An old backup may then reveal it as a fork.
	hasLostHistory bool

	rng     *rand.Rand
	seen    *situations
	keys    string // a copy of the first data directory, for the users' keys
	server  *testnode.ExternalServer
	stream  *disk // the first node's data disk if the server is embedded
	archive *disk // nil if there is none
	nodes   []*deployedNode
	story   []string

	requests  []string // what the producers keep repeating
	requested int
	// protected lists the requests that a recovery has promised not to send again.
	protected map[string]bool
	unmounted []*disk

	mu    sync.Mutex
	sends map[string]int
	// sentAt is the time of each request's first send.
	sentAt map[string]time.Time
}

// situations counts how often each interesting situation occurred, across seeds.
type situations struct {
	mu    sync.Mutex
	count map[string]int
}

func (w *simWorld) note(situation string, details ...any) {
	w.story = append(w.story, strings.TrimSpace(situation+" "+fmt.Sprint(details...)))
	w.seen.mu.Lock()
	defer w.seen.mu.Unlock()
	w.seen.count[situation]++
}

func (w *simWorld) failf(format string, args ...any) {
	w.Helper()
	w.Fatalf("%s\n%s", fmt.Sprintf(format, args...), strings.Join(w.story, "\n"))
}

func (w *simWorld) chance(oneIn int) bool { return w.rng.IntN(oneIn) == 0 }

func (w *simWorld) newDisk(name string) *disk {
	return &disk{name: name, dir: filepath.Join(w.TempDir(), "disk")}
}

// simLayout selects the parts of a deployment.
type simLayout struct{ isExternal, hasAnchorDisk, hasArchive bool }

func newSimWorld(t *testing.T, rng *rand.Rand, seen *situations, layout simLayout) *simWorld {
	w := &simWorld{T: t, rng: rng, seen: seen, sends: map[string]int{}, sentAt: map[string]time.Time{}}
	w.story = append(w.story, fmt.Sprintf("%+v", layout))
	s := testnode.NewService(t)
	s.SetHandler(func(rw http.ResponseWriter, r *http.Request) {
		_, account, _ := strings.Cut(testnode.PeekBody(r), `"account":"a-`)
		account, _, _ = strings.Cut(account, `"`)
		w.mu.Lock()
		w.sends[account]++
		if w.sends[account] == 1 {
			w.sentAt[account] = time.Now()
		}
		w.mu.Unlock()
		s.RespondOK(rw, r)
	})
	first := &testnode.Fixture{TB: t, Dir: filepath.Join(t.TempDir(), "data")}
	_, err := embedded.Init(t.Context(), embedded.InitOptions{Data: first.Dir, Logger: testnode.NewLogger()})
	testnode.Must(t, err)
	contract, _, _ := strings.Cut(testnode.ChargeContract, "reconcile:")
	before, after, _ := strings.Cut(contract, "idempotency:")
	first.WriteFile("operations/charge.yaml", strings.ReplaceAll(before+after[strings.Index(after, "\n"):], "URL", s.URL))
	first.Opts = embedded.Options{Data: first.Dir, Listen: "127.0.0.1:0", Logger: testnode.NewLogger()}
	w.keys = t.TempDir()
	testnode.Must(t, os.CopyFS(filepath.Join(w.keys, "keys"), os.DirFS(filepath.Join(first.Dir, "keys"))))
	if layout.hasArchive {
		w.archive = w.newDisk("archive")
	}
	n := w.addNode(first, layout.isExternal, layout.hasAnchorDisk)
	if layout.hasArchive {
		_, err := offline.EnableArchive(t.Context(), n.Opts)
		testnode.Must(t, err)
	}
	w.start(n)
	n.OpenTask("shop", 1_000_000)
	w.stream = n.data
	if layout.isExternal {
		w.stopAll()
		w.stream = w.newDisk("stream")
		testnode.Must(t, os.Rename(filepath.Join(n.Dir, "nats"), w.stream.dir))
		w.server = testnode.NewExternalServer(t, n.OpenHome(), w.stream.dir)
		key, err := os.ReadFile(w.server.KeyFile)
		w.server.KeyFile = filepath.Join(w.keys, "ledger.nk")
		testnode.Must(t, errors.Join(err, os.WriteFile(w.server.KeyFile, key, 0o600)))
		n.Opts.NATSURL, n.Opts.NKeyFile, n.Opts.FailoverTimeout = w.server.Server.ClientURL(), w.server.KeyFile, testnode.LongFailoverTimeout
		w.start(n)
		testnode.Must(t, w.join())
	}
	t.Cleanup(w.stopAll)
	return w
}

// addNode configures a stopped node with its own backup.
func (w *simWorld) addNode(r *testnode.Fixture, isExternal, hasAnchorDisk bool) *deployedNode {
	name := fmt.Sprint("node ", w.requested, "/", len(w.nodes))
	n := &deployedNode{Fixture: r, data: &disk{name: name, dir: r.Dir}, backup: w.newDisk("backup of " + name)}
	testnode.Must(w, os.Mkdir(n.backup.dir, 0o700))
	settings := "backup: " + n.backup.dir + "\n"
	if isExternal {
		settings += "replicas: 1\n"
	}
	if w.archive != nil {
		settings += "archive: {dir: " + w.archive.dir + "}\n"
	}
	r.WriteFile("effectd.yaml", settings)
	n.anchor = n.data
	if hasAnchorDisk {
		n.anchor = w.newDisk("anchor of " + name)
	}
	w.nodes = append(w.nodes, n)
	return n
}

// restoreNode returns a stopped node that is restored from another node's backup, keys and settings.
func (w *simWorld) restoreNode(original *deployedNode) *deployedNode {
	w.note("restore")
	r := &testnode.Fixture{TB: w.T, Dir: filepath.Join(w.TempDir(), "data")}
	r.Opts = embedded.Options{Data: r.Dir, Listen: "127.0.0.1:0", Logger: testnode.NewLogger()}
	testnode.Must(w, os.CopyFS(filepath.Join(r.Dir, "keys"), os.DirFS(filepath.Join(original.Dir, "keys"))))
	settings, err := os.ReadFile(filepath.Join(original.Dir, "effectd.yaml"))
	testnode.Must(w, err)
	r.WriteFile("effectd.yaml", string(settings))
	_, err = offline.Restore(w.Context(), r.Opts, original.backup.dir)
	testnode.Must(w, err)
	data := &disk{name: "restored node", dir: r.Dir, sends: maps.Clone(original.backup.sends)}
	return &deployedNode{Fixture: r, data: data, anchor: data, backup: original.backup}
}

// readLog returns a node's log.
func (w *simWorld) readLog(n *deployedNode) []events.Stored {
	open := offline.OpenLog
	if n.Node != nil {
		open = offline.OpenLogAsOwner
	}
	log, release, err := open(w.Context(), n.Opts)
	testnode.Must(w, err)
	defer release()
	last, err := log.Last(w.Context())
	testnode.Must(w, err)
	entries, err := testnode.ReadLogPrefix(w.Context(), log, last)
	if err != nil {
		w.failf("%s cannot read the log: %v", n.data.name, err)
	}
	return entries
}

func hasRequest(log []events.Stored, request string) bool {
	return slices.ContainsFunc(log, func(s events.Stored) bool { return strings.Contains(string(s.Body), `"a-`+request+`"`) })
}

// join adds and starts a node.
func (w *simWorld) join() error {
	r := &testnode.Fixture{TB: w.T, Dir: filepath.Join(w.TempDir(), "data")}
	url := w.server.Server.ClientURL()
	if _, err := offline.Join(w.Context(), offline.JoinOptions{Data: r.Dir, NATSURL: url, NKeyFile: w.server.KeyFile}); err != nil {
		return err
	}
	r.Opts = embedded.Options{Data: r.Dir, NATSURL: url, NKeyFile: w.server.KeyFile, Logger: testnode.NewLogger(), FailoverTimeout: testnode.LongFailoverTimeout}
	w.start(w.addNode(r, true, false))
	return nil
}

// start starts a node, unless it is running. The first start moves the anchor to its own disk.
func (w *simWorld) start(n *deployedNode) {
	if n.Node != nil {
		return
	}
	if _, err := os.Stat(n.anchor.dir); err != nil {
		testnode.Must(w, os.CopyFS(n.anchor.dir, os.DirFS(filepath.Join(n.Dir, "anchor"))))
		n.Opts.Anchor = n.anchor.dir
	}
	var err error
	if n.Node, err = embedded.Start(w.Context(), n.Opts); err != nil {
		w.failf("%s does not start: %v", n.data.name, err)
	}
	w.story = append(w.story, "start "+n.data.name+": "+n.Node.Ready().Reason)
	w.confirmClock(n)
	if ready := n.Node.Ready(); ready.Trusted && ready.Standby {
		testnode.Eventually(w, "the standby is recorded", func() bool { s := n.Node.Standing(); return s.Dispatching || !s.Trusted })
	}
}

// confirmClock follows the advice of a node that does not trust its clock.
func (w *simWorld) confirmClock(n *deployedNode) {
	if s := n.Node.Standing(); s.ClockTrusted || !s.Trusted {
		return
	}
	operator := testnode.Dial(w, n.Node.Ready().NATSURL, w.keys, "operator")
	defer operator.Close()
	testnode.Eventually(w, "the clock is confirmed", func() bool {
		_, err := client.Call[wire.EmptyRequest, wire.ClockReply](w.Context(), operator, wire.LedgerConfirm, wire.EmptyRequest{})
		return err == nil || !n.Node.Ready().Trusted
	})
	w.note("confirm-clock", n.data.name)
	testnode.Eventually(w, "the node resumes", func() bool { s := n.Node.Standing(); return s.Dispatching || !s.Trusted })
}

// stop stops a node, and records what its disks now prove.
func (w *simWorld) stop(n *deployedNode) {
	if n.Node == nil {
		return
	}
	n.CloseClients()
	isTrusted := n.Node.Ready().Trusted
	if isTrusted {
		_ = embedded.HooksOf(n.Node).BackUp(context.Background()) // the last backup of a stop can time out on a busy machine
	}
	if err := n.Node.Stop(context.Background()); err != nil && !errors.Is(err, embedded.ErrConfirmed) {
		w.Errorf("stop %s: %v", n.data.name, err)
	}
	n.Node = nil
	if isTrusted && !slices.Contains(w.unmounted, n.backup) {
		text, _ := os.ReadFile(filepath.Join(n.backup.dir, "log.jsonl"))
		n.backup.sends = map[string]bool{}
		for _, r := range w.requests {
			n.backup.sends[r] = w.sent(r) > 0 && strings.Contains(string(text), `"a-`+r+`"`)
		}
		// The anchor covers the backup. It may cover more, but the model does not rely on that.
		n.anchor.sends = union(n.anchor.sends, n.backup.sends)
	}
}

// stopAll stops the standbys first, which saves handovers.
func (w *simWorld) stopAll() {
	for _, leads := range []bool{false, true} {
		for _, n := range w.nodes {
			if n.Node != nil && (leads || !n.Node.Writes()) {
				w.stop(n)
			}
		}
	}
}

// whileServerIsDown calls f while the files of the stream are not in use.
func (w *simWorld) whileServerIsDown(f func()) {
	if w.server != nil {
		w.server.Stop()
		defer w.server.Start()
	}
	f()
}

func union(all ...map[string]bool) map[string]bool {
	out := map[string]bool{}
	for _, set := range all {
		for r, has := range set {
			out[r] = out[r] || has
		}
	}
	return out
}

func (w *simWorld) sent(request string) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.sends[request]
}

func (w *simWorld) firstSent(request string) time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.sentAt[request]
}

func (w *simWorld) trustedNode() *deployedNode {
	for _, n := range w.nodes {
		if n.Node != nil && n.Node.Ready().Trusted {
			return n
		}
	}
	return nil
}

// submit submits a request until the ledger has decided it, or no node is trusted.
func (w *simWorld) submit(request string) (err error) {
	testnode.Eventually(w, "the ledger decides "+request, func() bool {
		n := w.trustedNode()
		if n == nil {
			err = errors.New("no node is trusted")
			return true
		}
		c := testnode.Dial(w, n.Node.Ready().NATSURL, w.keys, "producer")
		defer c.Close()
		var e wire.Effect
		e, err = c.Submit(w.Context(), wire.SubmitRequest{PrepareRequest: newAccountCharge("r", request), Wait: wire.WaitTerminal, TimeoutMS: time.Minute.Milliseconds()})
		if err == nil && e.Outcome != events.OutcomeSucceeded {
			err = fmt.Errorf("the effect is %s", e.State)
		}
		return !slices.Contains([]wire.Code{wire.CommitUnknown, wire.LedgerUnavailable}, testnode.RefusalCode(err))
	})
	return err
}

// sendNew makes a new request, which must succeed.
func (w *simWorld) sendNew() {
	w.requested++
	request := fmt.Sprint("request", w.requested)
	if err := w.submit(request); err != nil || w.sent(request) != 1 {
		w.failf("%s was sent %d times (%v), want a working ledger", request, w.sent(request), err)
	}
	w.story = append(w.story, "send "+request)
	w.requests, w.stream.sends = append(w.requests, request), union(w.stream.sends, map[string]bool{request: true})
}

// evidence returns the requests whose send the running nodes and a stopped one can know of.
func (w *simWorld) evidence(stopped *deployedNode) map[string]bool {
	var all []map[string]bool
	add := func(d *disk) {
		if d != nil && !slices.Contains(w.unmounted, d) {
			all = append(all, d.sends)
		}
	}
	for _, n := range w.nodes {
		if n.Node != nil || n == stopped {
			add(n.anchor)
			add(n.backup)
			add(w.archive)
		}
	}
	return union(all...)
}

// repeatRequests repeats every request, and fails if one is sent again although there is evidence
// of its first send. A request that was sent again undetectably is not repeated any more ("What
// remains undetectable" in specification section 16).
func (w *simWorld) repeatRequests() {
	evidence := w.evidence(nil)
	if w.server != nil && w.protected == nil && slices.ContainsFunc(w.requests, func(r string) bool { return evidence[r] && !w.stream.sends[r] }) {
		// The news of a conflict takes a moment to reach a node that started earlier.
		for began := time.Now(); w.trustedNode() != nil && time.Since(began) < 20*time.Second; {
			time.Sleep(5 * time.Millisecond)
		}
	}
	for _, r := range slices.Clone(w.requests) {
		_ = w.submit(r) // a refusal is one of the right answers
		switch {
		case w.sent(r) <= 1:
		case evidence[r] || w.protected[r]:
			w.failf("%s was sent twice, want it refused or recognized (a reachable mark has it: %v; a recovery covers it: %v)", r, evidence[r], w.protected[r])
		default:
			w.note("undetectable rollback", r)
			w.hasLostHistory = true
			w.requests = slices.DeleteFunc(w.requests, func(o string) bool { return o == r })
		}
	}
}
