package home

import (
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/go-json-experiment/json"
	"github.com/oklog/ulid/v2"

	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/atomicfile"
)

// InitOptions configures a new ledger.
type InitOptions struct {
	Policy   string        // content of policy.cedar
	Now      time.Time     // creation time
	Tenant   events.Tenant // tenant of the initial users; defaults to "main"
	External bool          // the log will be on an external NATS server
	// Joins is the ID of an existing ledger that this node joins. The users, operations and policy
	// stay on the original node. If Joins is empty, Init creates a new ledger.
	Joins events.LedgerID
	// Settings is the content of effectd.yaml (default: [ConfigTemplate]).
	Settings string
}

// DefaultTenant is the tenant of the users that init creates.
const DefaultTenant events.Tenant = "main"

// initialRoles lists the roles of the users that [Init] creates. Each user is named after its role.
var initialRoles = []events.Role{events.RoleProducer, events.RoleApprover, events.RoleOperator, events.RoleAuditor, events.RoleExecutor}

// Init creates a ledger in dir, creating the directory if necessary. After writing the files, it
// calls `establish` to create the stream and the anchor. The directory becomes a ledger only if
// that call succeeds (invariant H1).
//
// If Init crashes or fails partway, [Open] returns [ErrUnfinished], and calling Init again resumes
// the work (invariant H2). Init returns [ErrExists] if the directory already contains a ledger or
// files that would be overwritten.
func Init(dir string, o InitOptions, establish func(*Home) error) (*Home, error) {
	o.Tenant = cmp.Or(o.Tenant, DefaultTenant)
	o.Settings = cmp.Or(o.Settings, ConfigTemplate)
	h := newHome(dir, "")
	if err := atomicfile.MkdirAll(dir, dirMode); err != nil {
		return nil, fmt.Errorf("init: %w", err)
	}
	lock, err := Acquire(dir)
	if err != nil {
		return nil, fmt.Errorf("init: %w", err)
	}
	defer func() { _ = lock.Release() }()
	if err := h.loadOrGenerateIdentity(o); err != nil {
		return nil, fmt.Errorf("init: %w", err)
	}
	for _, step := range h.initSteps(o, establish) {
		if err := step(); err != nil {
			return nil, fmt.Errorf("init %s: %w", dir, err)
		}
	}
	return h, nil
}

// loadOrGenerateIdentity loads the ledger identity that an interrupted call to [Init] left behind,
// if there is one. Otherwise it checks that no file would be overwritten and generates a new
// identity.
func (h *Home) loadOrGenerateIdentity(o InitOptions) error {
	if exists(h.identityFile()) {
		return fmt.Errorf("%s: a ledger %w", h.dir, ErrExists)
	}
	if exists(h.unfinishedInitFile()) {
		if err := h.readIdentity(h.unfinishedInitFile()); err != nil {
			return err
		}
		if joins := h.identity.Joined; joins != (o.Joins != "") || joins && h.identity.LedgerID != o.Joins {
			return fmt.Errorf("%s: %w: the interrupted command was setting up a different ledger; use another directory", h.dir, ErrUnfinished)
		}
		if h.identity.External != o.External {
			with := map[bool]string{true: "with", false: "without"}[h.identity.External]
			return fmt.Errorf("%s: %w: the interrupted command was run %s --nats; repeat that command, or use another directory", h.dir, ErrUnfinished, with)
		}
		return nil
	}
	for _, path := range h.initPaths() {
		if exists(path) {
			return fmt.Errorf("%s %w, but %s is not a ledger; move the existing file or directory elsewhere, or use another "+
				"data directory", path, ErrExists, h.dir)
		}
	}
	return h.generateIdentity(o)
}

// generateIdentity generates the identity of a new ledger.
func (h *Home) generateIdentity(o InitOptions) error {
	id, err := ulid.New(ulid.Timestamp(o.Now), rand.Reader)
	if err != nil {
		return err
	}
	h.identity = identity{V: events.Format, LedgerID: events.LedgerID(id.String()), Created: events.InstantOf(o.Now), NodeID: newNodeID(), External: o.External}
	if o.Joins != "" {
		h.identity.LedgerID, h.identity.Joined = o.Joins, true
	}
	return nil
}

// newNodeID returns 40 random bits in hex.
func newNodeID() string {
	b := make([]byte, 5)
	_, _ = rand.Read(b) // never fails
	return hex.EncodeToString(b)
}

// initPaths returns the paths that init writes. It omits operations/, where the owner may already
// have put contracts.
func (h *Home) initPaths() []string {
	return []string{h.KeysDir(), h.NATSDir(), h.ProjectionDir(), h.AnchorDir(), h.SpoolDir(), h.ownUsersFile(), h.PolicyFile(), h.ConfigFile()}
}

// initSteps returns the initialization steps in order. Each step is durable and idempotent, because
// a crash can occur between any two steps.
//
// When the steps are run again after an interruption, they discard whatever `establish` created.
// They keep the other files, because those files may already have been used to configure a NATS
// server.
func (h *Home) initSteps(o InitOptions, establish func(*Home) error) []func() error {
	steps := []func() error{
		func() error { return h.writeIdentity(h.unfinishedInitFile()) },
		func() error { return makeDir(h.KeysDir()) },
		func() error { return makeDir(h.OperationsDir()) },
	}
	stores := []string{h.ProjectionDir(), h.AnchorDir(), h.SpoolDir()}
	if !o.External {
		stores = append(stores, h.NATSDir())
	}
	for _, dir := range stores {
		steps = append(steps, func() error { return errors.Join(os.RemoveAll(dir), makeDir(dir)) })
	}
	for _, role := range o.initialRoles() {
		u := NewUser{Tenant: o.Tenant, Principal: events.Principal(role), Role: role}
		if role == events.RoleExecutor {
			u.Operations = []string{natsserver.AllOperations}
		}
		steps = append(steps, func() error {
			_, _, err := h.AddUser(u)
			if errors.Is(err, ErrUserExists) {
				return nil
			}
			return err
		})
	}
	if o.Joins == "" {
		steps = append(steps, h.ensurePayloadKey, func() error { return writeIfMissing(h.PolicyFile(), o.Policy) })
	}
	return append(steps,
		func() error { return h.Rebase(func(b *Basis) { b.Inherited = &[]events.Digest{} }) },
		// Write effectd.yaml after the other files, because OpenBegun treats its presence as proof
		// that all keys exist.
		func() error { return writeIfMissing(h.ConfigFile(), o.Settings) },
		func() error { return establish(h) },
		h.recordInitialPlace,
		func() error { return h.writeIdentity(h.identityFile()) },
		func() error { return removeFile(h.unfinishedInitFile()) },
	)
}

// recordInitialPlace records the location of the new directory.
func (h *Home) recordInitialPlace() error {
	c, err := h.LoadConfig()
	if err != nil {
		return err
	}
	// An interrupted init may already have recorded the location.
	if was, is, _, err := h.Place(c); err != nil || was.Same(is) {
		return err
	}
	return h.Settle(c, nil)
}

func (o InitOptions) initialRoles() []events.Role {
	if o.Joins != "" {
		return nil
	}
	return initialRoles
}

// writeIfMissing creates a file unless it exists, so that the owner's edits are kept.
func writeIfMissing(path, text string) error {
	if exists(path) {
		return nil
	}
	return atomicfile.Write(path, []byte(text), fileMode)
}

func (h *Home) writeIdentity(file string) error {
	text, err := json.Marshal(h.identity)
	if err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	return atomicfile.Write(file, append(text, '\n'), fileMode)
}

// Renew assigns a new node ID to a copied data directory. The original node may still be running,
// so it must not be mistaken for an earlier incarnation of this node.
func (h *Home) Renew() error {
	h.identity.NodeID = newNodeID()
	return h.writeIdentity(h.identityFile())
}
