package embedded

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/embedded/internal/store"
	"github.com/effectd/effectd/embedded/site"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/wait"
)

// equipment describes the things outside of the log that a node needs for the operations. The nodes
// compare theirs, so that a difference is reported before a failover.
type equipment struct {
	// Has tells whether the node has each secret, program and directory, by its description.
	Has map[string]bool `json:"has,omitempty"`
	// Credentials has the fingerprint that a permit would record, for each version whose secrets the
	// node has.
	Credentials map[string]events.Digest `json:"credentials,omitempty"`
}

func (e equipment) add(c *operation.Contract, key []byte, secret func(name string) (string, bool)) {
	of := " of operation " + string(c.Name)
	for _, name := range c.Secrets {
		_, e.Has["the secret "+name+of] = secret(name)
	}
	if c.Exec != nil {
		e.Has["the program "+c.Exec.Argv[0]+of] = site.PathExists(c.Exec.Argv[0])
	}
	if root := c.FileRoot(); root != "" {
		e.Has["the directory "+root+of] = site.PathExists(root)
	}
	if current := aggregate.CurrentCredential(c, key, secret); current.Missing == "" && current.SHA256 != "" {
		e.Credentials[fmt.Sprintf("%s%s (version %d)", strings.Join(c.OutgoingSecrets(), " or "), of, c.Version)] = current.SHA256
	}
}

// compare returns a warning if another node has something that this one lacks, or if the leader has
// other credentials. Something that no node has is no risk of a failover.
func (e *equipment) compare(node string, isLeader bool, others []nodeReport) []monitor.Problem {
	if e == nil {
		return nil
	}
	found := map[string]bool{}
	for _, other := range others {
		if other.Equipment == nil { // it is starting
			continue
		}
		for name, has := range e.Has {
			if !has && other.Equipment.Has[name] {
				found["lacks "+name] = true
			}
		}
		for name, own := range e.Credentials {
			if theirs := other.Equipment.Credentials[name]; other.Leader && theirs != "" && theirs != own {
				found["differs from the leader in the secret "+name] = true
			}
		}
	}
	if len(found) == 0 {
		return nil
	}
	subject, result := "this standby ", ", so it cannot take over that work"
	if isLeader {
		subject, result = "the leader ", ", so it cannot do that work now"
	}
	return []monitor.Problem{{Check: "equipment", Warning: true, Message: subject + strings.Join(slices.Sorted(maps.Keys(found)), ", and ") +
		result + "; give node " + node + " the same secrets (in secrets/ or the environment), programs and directories as the others, or stop that node"}}
}

// An equipmentWatch keeps track of this node's equipment.
type equipmentWatch struct {
	dir   *site.Directory
	store *store.Store
	peers *peerHealth
	own   atomic.Pointer[equipment] // nil on an embedded server
}

func (w *equipmentWatch) describe(v *monitor.View) {
	v.Problems = append(v.Problems, w.own.Load().compare(w.dir.Name(), v.Leads, w.peers.knownReports())...)
}

// run keeps the equipment up to date until ctx is canceled. It has its own goroutine, so
// that a hung mount does not stop the node's health reports.
func (w *equipmentWatch) run(ctx context.Context) {
	d := w.dir
	key, _ := d.Home.CredentialKey(d.Options.NKeyFile) // the node has started with this key
	for {
		secret := readEachOnce(d.Secret)
		e := equipment{Has: map[string]bool{}, Credentials: map[string]events.Digest{}}
		for _, o := range w.store.NewestState().Operations() {
			if !o.Retired {
				e.add(o.Contract, key, secret)
			}
		}
		w.own.Store(&e)
		if !wait.For(ctx, wait.UntilTick(site.HealthInterval)) {
			return
		}
	}
}

// readEachOnce returns a reader that remembers each secret, because all versions of an operation
// usually have the same ones.
func readEachOnce(read func(name string) (string, error)) func(name string) (string, bool) {
	known := map[string]func() (string, error){}
	return func(name string) (string, bool) {
		if known[name] == nil {
			known[name] = sync.OnceValues(func() (string, error) { return read(name) })
		}
		value, err := known[name]()
		return value, err == nil
	}
}
