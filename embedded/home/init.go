package home

import (
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/oklog/ulid/v2"

	"github.com/effectd/effectd/embedded/natsserver"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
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
	// Config is the configuration directory, which defaults to the data directory. Nothing is written
	// to another directory.
	Config string
	// Creates is the ID of the new ledger, if it has been chosen elsewhere. The caller then supplies the
	// payload key.
	Creates events.LedgerID
	// Unattended keeps configuration files that are already in the data directory, and lets the
	// directory give up an unfinished setup of another ledger.
	Unattended bool
}

// DefaultTenant is the tenant of the users that init creates.
const DefaultTenant = events.MainTenant

// initialRoles lists the roles of the users that [Init] creates. Each user is named after its role.
var initialRoles = []events.Role{events.RoleProducer, events.RoleApprover, events.RoleOperator, events.RoleAuditor, events.RoleExecutor}

// Init creates a ledger in dir, creating the directory if necessary. After writing the files, it
// calls `establish` to create the stream and the anchor. The directory becomes a ledger only if
// that call succeeds (invariant H1).
//
// If Init crashes or fails partway, [Open] returns [ErrUnfinished], and calling Init again resumes
// the work (invariant H2). Init returns [ErrExists] if the directory already contains a ledger or
// files that would be overwritten. It uses the keys that are already in keys/, and keeps a policy if
// [FindRemnant] finds nothing beside it.
func Init(dir string, o InitOptions, establish func(*Home) error) (*Home, error) {
	o.Tenant = cmp.Or(o.Tenant, DefaultTenant)
	o.Settings = cmp.Or(o.Settings, ConfigTemplate)
	h := newHome(dir, o.Config)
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
	if o.Unattended {
		if err := h.abandonRestore(o); err != nil {
			return err
		}
	}
	if exists(h.identityFile()) {
		return fmt.Errorf("%s: a ledger %w", h.dir, ErrExists)
	}
	if exists(h.unfinishedInitFile()) {
		if err := h.readIdentity(h.unfinishedInitFile()); err != nil {
			return err
		}
		wanted := cmp.Or(o.Joins, o.Creates)
		switch joins := h.identity.Joined; {
		case o.Unattended && wanted != "" && wanted != h.identity.LedgerID && h.identity.External:
			return h.generateIdentity(o)
		case o.Unattended && wanted == h.identity.LedgerID:
		case joins != (o.Joins != "") || wanted != "" && wanted != h.identity.LedgerID:
			return fmt.Errorf("%s: %w: the interrupted command was setting up a different ledger; use another directory", h.dir, ErrUnfinished)
		}
		if h.identity.External != o.External {
			with := map[bool]string{true: "with", false: "without"}[h.identity.External]
			return fmt.Errorf("%s: %w: the interrupted command was run %s --nats; repeat that command, or use another directory", h.dir, ErrUnfinished, with)
		}
		return nil
	}
	paths := h.storePaths()
	if !o.Unattended {
		paths = append(paths, h.ownUsersFile(), h.ConfigFile())
		remnant, err := FindRemnant(h.dir)
		if err != nil {
			return err
		}
		isClone := remnant == "" && o.Joins == ""
		if !isClone {
			paths = append(paths, h.PolicyFile())
		}
	}
	for _, path := range paths {
		if exists(path) {
			return fmt.Errorf("%s %w, but %s is not a ledger; move the existing file or directory elsewhere, or use another "+
				"data directory", path, ErrExists, h.dir)
		}
	}
	if o.Joins == "" {
		// A new ledger would accept every request that the old one has already performed.
		if exists(SpareDir(h.dir)) {
			return fmt.Errorf("%s %w, and is the spare of another ledger; restore that ledger (see docs/operations/backups.md), "+
				"or use another data directory", SpareDir(h.dir), ErrExists)
		}
		if of, err := h.LedgerOfKeys(); err != nil {
			return err
		} else if of != "" && of != o.Creates {
			return fmt.Errorf("%s %w, and belongs to ledger %s; continue that ledger with effectd join or effectd recover, or remove the "+
				"file to create a new ledger", h.HeadKeyFile(), ErrExists, of)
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
	h.identity = identity{V: events.Format, LedgerID: cmp.Or(o.Creates, events.LedgerID(id.String())), Created: events.InstantOf(o.Now), NodeID: newNodeID(), External: o.External}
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

// storePaths returns the directories that init empties.
func (h *Home) storePaths() []string {
	return []string{h.NATSDir(), h.ProjectionDir(), h.AnchorDir(), h.SpoolDir()}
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
	}
	ownsConfig := !h.HasOwnConfigDir()
	if ownsConfig {
		steps = append(steps, func() error { return makeDir(h.OperationsDir()) })
	}
	stores := []string{h.ProjectionDir(), h.AnchorDir(), h.SpoolDir()}
	if !o.External {
		stores = append(stores, h.NATSDir())
	}
	for _, dir := range stores {
		steps = append(steps, func() error { return errors.Join(os.RemoveAll(dir), makeDir(dir)) })
	}
	for _, role := range h.initialRoles(o) {
		u := NewUser{Tenant: o.Tenant, Principal: events.Principal(role), Role: role}
		if role == events.RoleExecutor {
			u.Operations = []string{natsserver.AllOperations}
		}
		steps = append(steps, func() error {
			seed := h.candidateKeyFiles(u.Tenant, u.Principal)[0]
			var err error
			if exists(seed) { // the owner has supplied it, or an interrupted init has left it
				if u.PublicKey, err = PublicKeyOf(seed); err != nil {
					return err
				}
			}
			_, _, err = h.AddUser(u)
			if errors.Is(err, ErrUserExists) {
				return nil
			}
			return err
		})
	}
	if o.Joins == "" && o.Creates == "" {
		steps = append(steps, h.ensurePayloadKey)
	}
	if o.Joins == "" && ownsConfig {
		steps = append(steps, func() error { return writeIfMissing(h.PolicyFile(), o.Policy) })
	}
	steps = append(steps, func() error {
		return h.Rebase(func(b *Basis) {
			b.Inherited = &[]events.Digest{}
			if o.Joins == "" {
				b.Minutes = &[]string{}
			}
		})
	})
	if ownsConfig {
		// Write effectd.yaml after the other files, because OpenBegun treats its presence as proof
		// that all keys exist.
		steps = append(steps, func() error { return writeIfMissing(h.ConfigFile(), o.Settings) })
	}
	return append(steps,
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

// initialRoles returns no roles if the owner has supplied the user list.
func (h *Home) initialRoles(o InitOptions) []events.Role {
	isSupplied := exists(h.UsersFile()) && (!exists(h.unfinishedInitFile()) || h.hasOtherUsers())
	if o.Joins != "" || isSupplied || h.HasUsersInConfig() {
		return nil
	}
	return initialRoles
}

// hasOtherUsers reports whether the user list is anything but a part of the list that init writes.
func (h *Home) hasOtherUsers() bool {
	users, err := h.Users()
	return err != nil || slices.ContainsFunc(users, func(u events.User) bool { return string(u.Principal) != string(u.Role) })
}

// writeIfMissing creates a file unless it exists, so that the owner's edits are kept.
func writeIfMissing(path, text string) error {
	if exists(path) {
		return nil
	}
	return atomicfile.Write(path, []byte(text), fileMode)
}

func (h *Home) writeIdentity(file string) error { return writeJSON(file, h.identity, fileMode) }

// Renew assigns a new node ID to a copied data directory. The original node may still be running,
// so it must not be mistaken for an earlier incarnation of this node.
func (h *Home) Renew() error {
	h.identity.NodeID = newNodeID()
	return h.writeIdentity(h.identityFile())
}
