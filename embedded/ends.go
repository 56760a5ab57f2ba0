package embedded

import (
	"context"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/go-json-experiment/json"

	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/internal/walltime"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
	"github.com/effectd/effectd/events/base/wait"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
)

// An endWatch collects the facts that the list of ends needs besides the ledger's state. Only
// [Node.watchEnds] uses the fields that are not atomic.
type endWatch struct {
	certificates atomic.Pointer[[]monitor.Certificate]
	space        atomic.Pointer[monitor.Space]

	growth    map[string]monitor.Growth // by the kind of store
	migration migrationEstimate
}

// savedEnds is the content of ends.json.
type savedEnds struct {
	Credentials monitor.CredentialTimes   `json:"credentials"`
	Growth      map[string]monitor.Growth `json:"growth,omitempty"`
	// Ends is only written, for the doctor of a stopped node.
	Ends []wire.End `json:"ends,omitempty"`
}

// The file is written more often after a start, so that a node that keeps crashing still gains a history.
const minEndsSaveInterval, maxEndsSaveInterval = 10 * time.Second, 10 * time.Minute

func (n *Node) endsFile() string { return filepath.Join(n.dir.Home.Dir(), "ends.json") }

// loadEnds reads the file. It affects only warnings, so a file that cannot be read counts as empty.
func (n *Node) loadEnds() {
	n.ends.growth = map[string]monitor.Growth{}
	var saved savedEnds
	text, err := os.ReadFile(n.endsFile())
	if err != nil || json.Unmarshal(text, &saved) != nil {
		return
	}
	n.monitor.Credentials.Merge(saved.Credentials)
	if saved.Growth != nil {
		n.ends.growth = saved.Growth
	}
}

func (n *Node) saveEnds() {
	v := n.healthSnapshot()
	if v.Distrusted != "" { // the directory may no longer be this node's
		return
	}
	saved := savedEnds{n.monitor.Credentials.Snapshot(v.State), n.ends.growth, walltime.Convert(v.State.Head().Clock, v.Ends(monitor.Owner()))}
	if err := atomicfile.Write(n.endsFile(), events.CanonicalOf(saved), 0o600); err != nil {
		n.logger.Warn("cannot save the use of tokens and the growth of the stores, so a restart would delay their warnings", "error", err)
	}
}

// watchEnds keeps n.ends up to date until ctx is canceled. It has its own goroutine, so that a hung
// mount does not stop the node's health reports.
func (n *Node) watchEnds(ctx context.Context) {
	defer n.saveEnds()
	began := time.Now()
	for measured, saved := began, began; wait.For(ctx, wait.UntilTick(site.HealthInterval)); {
		now := time.Now()
		n.ends.certificates.Store(new(n.readCertificates()))
		n.ends.space.Store(new(n.forecastSpace(now.Sub(measured))))
		measured = now
		interval := min(max(now.Sub(began)/4, minEndsSaveInterval), maxEndsSaveInterval)
		if now.Sub(saved) >= interval || n.monitor.Credentials.HasNews() {
			n.saveEnds()
			saved = now
		}
	}
}

// addEnds completes a view with the latest facts.
func (n *Node) addEnds(v *monitor.View) {
	v.Node, v.Credentials, v.ResubmissionCredential = n.self.Node, &n.monitor.Credentials, n.resubmissionCredential
	if certificates := n.ends.certificates.Load(); certificates != nil {
		v.Certificates = *certificates
	}
	if space := n.ends.space.Load(); space != nil {
		v.Space = *space
	}
}

// credentialLog wraps the log to learn when users and tokens were issued, from the entries that the
// node reads anyway.
type credentialLog struct {
	*eventlog.Stream
	credentials *monitor.Credentials
}

// Read implements [eventlog.Log].
func (l credentialLog) Read(ctx context.Context, from uint64, limit int) ([]events.Stored, error) {
	entries, err := l.Stream.Read(ctx, from, limit)
	for i := range entries {
		l.credentials.Observe(&entries[i])
	}
	return entries, err
}

// Tail implements [eventlog.Log].
func (l credentialLog) Tail(ctx context.Context, from uint64, prev events.Digest, fn func(events.Stored) error) error {
	return l.Stream.Tail(ctx, from, prev, func(e events.Stored) error {
		l.credentials.Observe(&e)
		return fn(e)
	})
}
