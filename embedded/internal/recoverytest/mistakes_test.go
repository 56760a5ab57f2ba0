package recoverytest

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/embedded/trust"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/archive"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

var mistakeSeeds = flag.Int("mistakes", 0, "how many seeds TestOperatorsMistakes runs, instead of its tier's number")

// Operators roll back, lose and unmount each part of a deployment separately, start stale nodes,
// copies and clones that share the backup, set a wrong clock, and then do what the messages tell them.
// Some cannot stop their nodes, and all check the service only from the printed time on.
//
// Producers keep repeating their requests, and the
// service does not deduplicate. A request is never sent again while a reachable mark has evidence of
// it, unless the operation was allowed after a gap; a gap begins before such a send; a recovery keeps
// an intact store's entries; a ledger to which nothing harmful happened is trusted; and the messages
// lead back to a working ledger (invariant M14).
func TestOperatorsMistakes(t *testing.T) {
	tiertest.System(t)
	// The API's reply threshold keeps a stopped server on the heap for minutes, and the run starts thousands.
	// Without a limit, the tests' GC setting would multiply that memory by five.
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(4 << 30))
	first, seeds, seen := tiertest.Seed(t), tiertest.Pick(0, 6, 300), &situations{count: map[string]int{}}
	if *mistakeSeeds > 0 {
		seeds = *mistakeSeeds
	}
	t.Run("seed", func(t *testing.T) {
		for i := range uint64(seeds) {
			t.Run(fmt.Sprint(first+i), func(t *testing.T) {
				t.Parallel()
				// A parallel test's cleanup functions stay reachable until its parent ends, and they refer
				// to the whole deployment. Those of a serial subtest are freed at once.
				t.Run("deployment", func(t *testing.T) { simulateOperator(t, first+i, seen) })
			})
		}
	})
	t.Log(seen.count)
	for _, situation := range []string{"roll back", "copy back", "lose", "lose a node", "unmount", "omit --anchor", "join", "join is refused",
		"recover", "accept the loss", "confirm-place", "forget-mark", "mount", "nothing harmful", "undetectable rollback",
		"restore", "take the backup", "roll back the archive", "lost send in a gap", "bootstrap", "bootstrap is refused",
		"clone", "keep this copy", "repeat after --allow", "recover beside the node", "wrong clock", "confirm-clock"} {
		if seeds >= 300 && seen.count[situation] == 0 {
			t.Errorf("the situation %q never occurred, want every situation at least once", situation)
		}
	}
}

// simulateOperator runs the deployment of one seed.
func simulateOperator(t *testing.T, seed uint64, seen *situations) {
	rng := rand.New(rand.NewPCG(seed, 0))
	layout := simLayout{isExternal: rng.IntN(2) == 0, hasAnchorDisk: rng.IntN(2) == 0, hasArchive: rng.IntN(2) == 0}
	o := &simOperator{simWorld: newSimWorld(t, rng, seen, layout), cannotStop: rng.IntN(2) == 0}
	if !layout.isExternal && rng.IntN(2) == 0 {
		o.replaceByRestore()
	}
	for range 2 {
		o.work()
		if o.isWithheld && o.chance(2) {
			o.takeBackup()
		}
		if o.chance(5) {
			o.startWithWrongClock()
		}
		o.work()
		o.repair(o.makeMistakes())
	}
	if !o.isWithheld && o.chance(2) {
		o.shareBackupWithClone()
	}
}

// A simOperator runs a deployment, and makes ordinary mistakes.
type simOperator struct {
	*simWorld
	lostAnchors  []*disk // of the nodes that were lost
	isStreamLost bool
	cannotStop   bool          // the nodes run in pods, so recover runs beside them
	clockError   time.Duration // of the last wrong clock
	hadGap       bool
	isWithheld   bool // the ledger was restored, and the operator has not run --take-backup
	// isArchiveLost is set once one node has given up the archive, until the others have too.
	isArchiveLost bool
	// known lists the sends of which the node that recorded the current gap had evidence.
	known map[string]bool
	// confirmer is the node on which a gap was confirmed, while its operation is not allowed yet.
	confirmer *deployedNode
	// since is the earliest time from which confirm-place has told the operator to check the service.
	since events.Instant
	// cloned is a request that a clone has sent and backed up. The operator overlooks it.
	cloned string
}

func (o *simOperator) anyNode() *deployedNode { return o.nodes[o.rng.IntN(len(o.nodes))] }

func (o *simOperator) shuffledNodes() []*deployedNode {
	all := slices.Clone(o.nodes)
	o.rng.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all
}

// work sends a request while some of the nodes run, and then takes a snapshot of every disk.
func (o *simOperator) work() {
	for i, n := range o.shuffledNodes() {
		if i > 0 && len(n.data.snapshots) > 0 && o.chance(2) {
			o.stop(n) // this node becomes stale
		} else if o.start(n); !n.Node.Ready().Trusted {
			o.failf("%s distrusts a ledger to which nothing happened", n.data.name)
		}
	}
	o.sendNew()
	if n := o.trustedNode(); o.archive != nil && o.chance(2) {
		// Archiving fails on a node without the signing key, which is no concern of this test.
		operator := testnode.Dial(o, n.Node.Ready().NATSURL, o.keys, "operator")
		if s, err := operator.ArchiveRun(o.Context(), wire.ArchiveRunRequest{KeepMS: new(int64)}); err == nil && !s.More && s.Reason == "" {
			o.note("archive")
			o.archive.sends = union(o.archive.sends, o.stream.sends)
		}
		operator.Close()
	}
	o.stopAll()
	o.whileServerIsDown(func() {
		for _, d := range o.disks() {
			d.snapshot(o, o.requested)
		}
		if o.archive != nil {
			o.archive.snapshot(o, o.requested)
		}
	})
}

// startWithWrongClock runs one node for a request while its clock is hours ahead.
func (o *simOperator) startWithWrongClock() {
	n := o.anyNode()
	o.note("wrong clock", n.data.name)
	o.clockError += 4 * time.Hour
	testnode.UseWrongClock(&n.Opts, o.clockError)
	o.sendOn(n, false)
	testnode.UseWrongClock(&n.Opts, 0)
}

// replaceByRestore restores a new node from the backup. The original may keep working for a while,
// and is then lost.
func (o *simOperator) replaceByRestore() {
	o.work()
	n := o.restoreNode(o.nodes[0])
	if o.chance(2) {
		o.work()
	}
	o.nodes, o.stream, o.isWithheld = []*deployedNode{n}, n.data, true
	o.protectEverything()
	o.repair(true)
}

func (o *simOperator) takeBackup() {
	n := o.nodes[0]
	o.note("take the backup")
	_, err := offline.ConfirmPlace(offline.PlaceOptions{Data: n.Dir, TakeBackup: true}, testnode.FoldAndCheck(o, o.readLog(n)))
	testnode.Must(o, err)
	o.isWithheld = false
}

// shareBackupWithClone starts a staging system with the settings of production, and follows its
// advice to take the backup. Both sides send after they have parted.
func (o *simOperator) shareBackupWithClone() {
	production := o.nodes
	if _, err := os.Stat(filepath.Join(production[0].Dir, "keys", "heads.key")); err != nil {
		return // the node with the keys was lost
	}
	sendOnProduction := func() {
		o.start(production[0])
		o.sendNew()
		o.stopAll()
	}
	// A rollback can undo --take-backup. The node then warns that it has no backup, and names that flag.
	restored, err := production[0].OpenHome().Restoration()
	if testnode.Must(o, err); restored != nil {
		o.takeBackup()
		o.repair(true) // the node reads the archive again, which may have been rolled back too
	}
	o.note("clone")
	sendOnProduction()
	clone := o.restoreNode(production[0])
	for range o.rng.IntN(3) {
		sendOnProduction()
	}
	o.nodes = []*deployedNode{clone}
	_, err = offline.ConfirmPlace(offline.PlaceOptions{Data: clone.Dir, Allow: []events.OperationName{"charge"}}, testnode.FoldAndCheck(o, o.readLog(clone)))
	testnode.Must(o, err)
	o.start(clone)
	o.stop(clone)
	o.takeBackup()
	o.start(clone)
	if ready := clone.Node.Ready(); strings.Contains(ready.Remedy, "forget-mark archive") {
		o.stop(clone)
		o.follow(clone, ready.Reason)
		o.start(clone)
	}
	o.sendNew()
	o.stop(clone)
	o.nodes, o.cloned = production, o.requests[len(o.requests)-1]
	o.protectEverything()
	o.start(production[0])
	reason := production[0].Node.Ready().Reason
	if !o.cannotStop {
		o.stopAll()
	}
	o.follow(production[0], reason)
	o.repair(true)
	o.work()
}

// allow allows the operation after a gap. The operator has checked the service only from the printed
// time on, so the producers still repeat the requests that were sent before it.
func (o *simOperator) allow() {
	o.confirm(o.confirmer, "charge")
	o.start(o.confirmer)
	for _, r := range o.requests {
		isOverlooked := r == o.cloned || o.firstSent(r).Before(o.since.Time())
		if !o.known[r] || !isOverlooked {
			continue
		}
		o.note("repeat after --allow", r)
		_ = o.submit(r)
		if o.sent(r) > 1 {
			o.failf("%s was sent twice, want it refused or recognized; the operator checked the service from %s", r, o.since.Time())
		}
	}
	o.confirmer, o.requests, o.protected, o.known, o.since = nil, nil, nil, nil, 0
}

// disks returns the disks that can be rolled back on their own.
func (o *simOperator) disks() []*disk {
	all := []*disk{o.stream}
	for _, n := range o.nodes {
		for _, d := range []*disk{n.data, n.anchor, n.backup} {
			if !slices.Contains(all, d) {
				all = append(all, d)
			}
		}
	}
	return all
}

func (o *simOperator) rollBack(d *disk, asCopy bool) {
	i := o.rng.IntN(max(1, len(d.snapshots)-1))
	o.note(map[bool]string{false: "roll back", true: "copy back"}[asCopy], d.name, " to snapshot ", i)
	d.restore(o, d.snapshots[i], asCopy)
	if d == o.stream && o.archive != nil && o.chance(2) {
		o.rollBackArchive(d.snapshots[i].at)
	}
}

// rollBackArchive goes no further back than the stream, whose purged entries would be permanently lost.
func (o *simOperator) rollBackArchive(earliest int) {
	later := slices.DeleteFunc(slices.Clone(o.archive.snapshots), func(s diskSnapshot) bool { return s.at < earliest })
	s := later[o.rng.IntN(len(later))]
	o.note("roll back the archive", "to request ", s.at)
	o.archive.restore(o, s, false)
	for _, d := range []*disk{o.archive, o.stream} {
		d.snapshots = slices.DeleteFunc(d.snapshots, func(other diskSnapshot) bool { return other.at > s.at })
	}
}

// makeMistakes damages the stopped deployment, and reports whether a node may distrust the result.
func (o *simOperator) makeMistakes() (isHarmful bool) {
	o.whileServerIsDown(func() {
		switch x := o.rng.IntN(10); {
		case x < 6:
			o.rollBack(o.stream, o.server == nil && x == 0)
			isHarmful = true
		case x < 9 && o.server != nil:
			o.note("lose", o.stream.name)
			o.stream.lose(o)
			o.isStreamLost, isHarmful = true, true
		}
	})
	for range o.rng.IntN(3) {
		n := o.anyNode()
		switch x := o.rng.IntN(8); {
		case x < 2 && !slices.Contains(o.unmounted, n.backup):
			o.rollBack(n.backup, false)
			isHarmful = isHarmful || o.hasLostHistory
		case x == 2:
			o.rollBack(n.anchor, false)
			isHarmful = true
		case x == 3 && len(o.nodes) > 1:
			o.note("lose a node", n.data.name)
			o.nodes, o.lostAnchors = slices.DeleteFunc(o.nodes, func(m *deployedNode) bool { return m == n }), append(o.lostAnchors, n.anchor)
		case x == 4 && !o.isStreamLost && !slices.Contains(o.unmounted, n.backup):
			o.note("lose", n.backup.name)
			n.backup.lose(o)
			isHarmful = true
		case x == 5:
			o.unmount(n.backup)
			isHarmful = true
		case x == 6 && n.anchor != n.data:
			o.note("lose", n.anchor.name)
			n.anchor.lose(o)
			isHarmful = true
		}
	}
	for _, n := range o.nodes {
		if n.Opts.Anchor != "" && o.chance(2) {
			o.note("omit --anchor", n.data.name)
			n.Opts.Anchor = ""
		}
	}
	return isHarmful
}

func (o *simOperator) unmount(d *disk) {
	if !slices.Contains(o.unmounted, d) {
		o.note("unmount", d.name)
		testnode.Must(o, errors.Join(os.Rename(d.dir, d.dir+".away"), os.Mkdir(d.dir, 0o700)))
		o.unmounted = append(o.unmounted, d)
	}
}

// mountAll mounts the disks late. Nothing may have been written below their mount points.
func (o *simOperator) mountAll() {
	for _, d := range o.unmounted {
		o.note("mount", d.name)
		if err := os.Remove(d.dir); err != nil {
			o.failf("want nothing below the mount point of %s: %v", d.name, err)
		}
		testnode.Must(o, os.Rename(d.dir+".away", d.dir))
	}
	o.unmounted = nil
}

// repair starts nodes in any order and follows their messages until the ledger works.
func (o *simOperator) repair(isHarmful bool) {
	if !isHarmful {
		o.note("nothing harmful")
	} else if !o.isStreamLost && o.chance(3) {
		o.runRecover(o.anyNode(), []string{"--accept-loss"}) // the operator knows of the rollback
	}
	for attempt := range 12 {
		order := o.shuffledNodes()
		if i := slices.Index(order, o.confirmer); i > 0 {
			order[0], order[i] = order[i], order[0]
		}
		for _, n := range order {
			o.start(n)
			if attempt > 0 || o.chance(2) {
				o.repeatRequests()
			}
		}
		if attempt == 0 && o.chance(2) {
			o.bootstrapEmptyNode()
		}
		if o.server != nil && len(o.nodes) < 3 && o.chance(3) {
			if err := o.join(); err != nil {
				o.note("join is refused", err)
				o.awaitConflict(err)
			} else {
				o.note("join")
			}
		}
		o.repeatRequests()
		n, reason := o.findUntrusted()
		if n != nil && !isHarmful {
			o.failf("%s distrusts a ledger to which nothing harmful happened", n.data.name)
		}
		if o.cannotStop && o.isAwaitingRecovery(n) {
			o.follow(n, reason)
			o.stopAll() // the next attempt starts the nodes again, as serve would
			continue
		}
		o.stopAll()
		switch {
		case len(o.unmounted) > 0:
			o.mountAll()
		case n != nil:
			o.follow(n, reason)
		case o.confirmer != nil:
			o.allow()
		default:
			o.forgetLostMarks()
			o.protected, o.isStreamLost, o.stream.sends = nil, false, map[string]bool{}
			for _, r := range o.requests { // each has just been recognized
				o.stream.sends[r] = true
			}
			return
		}
	}
	o.failf("the messages did not lead back to a working ledger")
}

func (o *simOperator) isAwaitingRecovery(n *deployedNode) bool {
	return n != nil && len(o.unmounted) == 0 && o.trustedNode() == nil && strings.HasPrefix(n.Node.Ready().Remedy, "effectd recover")
}

// beside runs a command that needs a node's directory. Like serve, it stops the node when that asks to
// be restarted.
func (o *simOperator) beside(n *deployedNode, command func()) {
	if n.Node == nil {
		command()
		return
	}
	o.note("recover beside the node", n.data.name)
	finished := make(chan struct{})
	go func() { defer close(finished); command() }()
	select {
	case <-n.Node.Done():
		o.stop(n)
	case <-finished:
	}
	<-finished
}

// bootstrapEmptyNode runs --bootstrap=create on an empty disk with the settings of a running node, and
// fails if that creates a ledger although there is evidence of the old one (invariant M15).
func (o *simOperator) bootstrapEmptyNode() {
	n := o.anyNode()
	r := &testnode.Fixture{TB: o.T, Dir: filepath.Join(o.TempDir(), "data")}
	settings, err := os.ReadFile(filepath.Join(n.Dir, "effectd.yaml"))
	testnode.Must(o, err)
	r.WriteFile("effectd.yaml", string(settings))
	opts := embedded.Options{Data: r.Dir, NATSURL: n.Opts.NATSURL, NKeyFile: n.Opts.NKeyFile}
	if o.chance(2) {
		opts.Backup = n.backup.dir + "-mistyped"
	}
	files, _ := os.ReadDir(n.backup.dir)
	hasEvidence := o.server != nil || opts.Backup != "" || len(files) > 0
	if o.archive != nil {
		found, _ := archive.HasSegments(o.archive.dir)
		hasEvidence = hasEvidence || found
	}
	if err := bootstrapOnce(o.Context(), opts, true); err != nil {
		o.note("bootstrap is refused", err)
		o.awaitConflict(err)
		return
	}
	o.note("bootstrap")
	if id := r.OpenHome().LedgerID(); hasEvidence && id != n.OpenHome().LedgerID() {
		o.failf("--bootstrap=create has created ledger %s, want the old ledger or none", id)
	} else if !hasEvidence { // The new ledger is discarded, and may have claimed an empty mount point.
		testnode.Must(o, os.Remove(filepath.Join(n.backup.dir, ".ledger-"+string(id))))
	}
}

// awaitConflict waits until the running nodes have heard of a conflict that a new node has found. Its
// evidence can be the backup of a lost node, which no running node reads.
func (o *simOperator) awaitConflict(refusal error) {
	if strings.Contains(refusal.Error(), "run effectd recover with --nats on an existing one") {
		testnode.Eventually(o, "the conflict stops every node", func() bool { return o.trustedNode() == nil })
	}
}

// forgetLostMarks acts on the problem of a node that only started because another node was running.
func (o *simOperator) forgetLostMarks() {
	defer func() { o.isArchiveLost = false }()
	for _, n := range o.nodes {
		if o.isArchiveLost {
			_, err := trust.ForgetMark(n.Dir, "archive")
			testnode.Must(o, err)
		}
		if _, err := os.Stat(filepath.Join(n.backup.dir, "log.jsonl")); err != nil {
			_, err = trust.ForgetMark(n.Dir, "backup")
			testnode.Must(o, err)
		}
	}
}

func (o *simOperator) findUntrusted() (*deployedNode, string) {
	for _, n := range o.shuffledNodes() {
		if ready := n.Node.Ready(); !ready.Trusted {
			return n, ready.Reason
		}
	}
	return nil, ""
}

// follow runs the last command in a message. Without one, the operator restores the node's backup.
func (o *simOperator) follow(n *deployedNode, message string) {
	var words []string
	if at := strings.LastIndex(message, ": effectd "); at >= 0 {
		words = strings.Fields(message[at:])[2:]
	}
	switch {
	case slices.Contains(words, "confirm-place"):
		o.confirm(n)
	case slices.Contains(words, "--fork"):
		o.keep(n)
	case slices.Contains(words, "forget-mark"):
		o.note("forget-mark", n.data.name)
		_, err := trust.ForgetMark(n.Dir, words[2])
		testnode.Must(o, err)
		o.isArchiveLost = o.isArchiveLost || words[2] == "archive"
	case strings.Contains(message, "run recover on each of them"):
		var awaits bool
		for _, each := range o.shuffledNodes() {
			awaits = o.runRecover(each, words).Awaits != ""
		}
		if awaits {
			o.runRecover(n, append(words, "--accept-loss"))
		}
	case len(words) > 0:
		o.runRecover(n, words)
	default:
		flags := []string{"--export", filepath.Join(n.backup.dir, "log.jsonl")}
		if _, err := os.Stat(flags[1]); err != nil {
			flags = []string{"--accept-loss"}
		}
		o.runRecover(n, flags)
	}
}

// runRecover runs recover with the given flags, and then as its errors advise.
func (o *simOperator) runRecover(n *deployedNode, flags []string) offline.Recovered {
	opts := offline.RecoverOptions{Options: n.Opts, From: "damaged store", AcceptLoss: slices.Contains(flags, "--accept-loss"), Entries: testnode.NewEntryIterator(nil)}
	i := slices.Index(flags, "--export")
	if i >= 0 {
		opts.From, opts.Entries, opts.Beside = "export", exportEntries(flags[i+1]), filepath.Dir(flags[i+1])
	} else if o.server != nil {
		opts.Entries = nil
	}
	var r offline.Recovered
	var err error
	var stored []events.Stored
	if i < 0 && o.server == nil {
		stored = o.readLog(n)
	}
	o.beside(n, func() {
		if opts.Entries == nil && opts.AcceptLoss {
			r, err = offline.Adopt(o.Context(), n.Opts, true)
		} else {
			r, err = offline.Recover(o.Context(), opts)
		}
	})
	o.note(map[bool]string{false: "recover", true: "accept the loss"}[opts.AcceptLoss], n.data.name, " ", opts.From, fmt.Sprintf(": %v, %v", r.Unconfirmed, err))
	switch {
	case errors.Is(err, offline.ErrIncomplete) && !opts.AcceptLoss:
		return o.runRecover(n, append(slices.Clone(flags), "--accept-loss"))
	case err != nil && strings.Contains(err.Error(), "restore to servers whose stores are empty"):
		o.stopAll()
		o.whileServerIsDown(func() { o.stream.lose(o) })
		return o.runRecover(n, flags)
	case errors.Is(err, offline.ErrAlreadyRestored):
	case err != nil:
		o.failf("recover fails, want it to succeed or to name the next step: %v", err)
	case r.Unconfirmed:
		if o.protectEverything(); o.known == nil {
			o.known = o.evidence(n)
		}
		if last := len(stored) - 1; last >= 0 && (r.LastGood.Seq < stored[last].Seq || o.readLog(n)[last].SHA256 != stored[last].SHA256) {
			o.failf("recover has dropped entry %d, want it to keep the intact store's entries", stored[last].Seq)
		}
	case o.isStreamLost && !o.hadGap: // the log lists the first two nodes
		for _, d := range o.lostAnchors {
			o.protected = union(o.protected, d.sends)
		}
		for _, each := range o.nodes {
			o.protected = union(o.protected, each.anchor.sends)
		}
	}
	if o.protected == nil {
		o.protected = map[string]bool{}
	}
	return r
}

// keep ends a fork in favor of a node's log.
func (o *simOperator) keep(n *deployedNode) {
	o.note("keep this copy", n.data.name)
	var err error
	o.beside(n, func() { _, err = offline.KeepFork(o.Context(), n.Opts) })
	if err != nil {
		o.failf("recover --fork keep fails, want it to succeed as printed: %v", err)
	}
	if o.protectEverything(); o.known == nil {
		o.known = o.evidence(n)
	}
}

func (o *simOperator) protectEverything() {
	o.protected, o.hadGap = map[string]bool{}, true
	for _, r := range o.requests {
		o.protected[r] = true
	}
}

// confirm runs confirm-place on a stopped node.
func (o *simOperator) confirm(n *deployedNode, allow ...events.OperationName) {
	o.note("confirm-place", n.data.name, allow)
	log := o.readLog(n)
	r, err := offline.ConfirmPlace(offline.PlaceOptions{Data: n.Dir, External: o.server != nil, Allow: allow}, testnode.FoldAndCheck(o, log))
	if err != nil && strings.Contains(err.Error(), "run effectd recover first") {
		return
	}
	testnode.Must(o, err)
	if r.HistoryMissing {
		o.protectEverything()
		o.confirmer = n
		if r.SinceIsUncertain { // the operator is told to check from the last action that the log has
			r.Since = o.lastLoggedSend(log)
		}
		o.checkGapStart(log, r.Since)
	}
}

// lastLoggedSend returns the service's time of the last request that the log has too.
func (o *simOperator) lastLoggedSend(log []events.Stored) (last events.Instant) {
	for _, r := range o.requests {
		if hasRequest(log, r) {
			last = max(last, events.InstantOf(o.firstSent(r)))
		}
	}
	return last
}

// checkGapStart fails if a known send is missing from the log and precedes the gap. A service could
// forget that send's idempotency key before the ledger stops relying on it.
func (o *simOperator) checkGapStart(log []events.Stored, since events.Instant) {
	// An earlier gap still applies until the operation is allowed.
	head := testnode.FoldAndCheck(o, log).Head()
	for g := head.Gap; g != nil && len(g.Allowed) == 0; g = g.Before {
		since = min(since, head.Clock.WallTime(g.From))
	}
	o.since = since
	for _, r := range o.requests {
		if !o.known[r] || hasRequest(log, r) {
			continue
		}
		o.note("lost send in a gap", r)
		if sent := o.firstSent(r); sent.Before(since.Time()) {
			o.failf("the gap begins at %s, want it to begin before the lost send of %s at %s", since.Time(), r, sent)
		}
	}
}

func exportEntries(file string) func(context.Context, func(events.Stored) error) error {
	return func(_ context.Context, use func(events.Stored) error) error {
		r, err := archive.Open(file)
		if err != nil {
			return err
		}
		defer r.Close()
		for err == nil {
			var s events.Stored
			if s, err = r.Entry(); err == nil {
				err = use(s)
			}
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		return err
	}
}
