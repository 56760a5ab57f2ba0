package aggregate

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/policy"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// system is the ledger itself as the subject of an event.
var system = subject{tenant: events.SystemTenant, actor: events.SystemActor}

// decide creates the ledger or records that a writer takes over.
func (c OpenLedger) decide(t *draft) *wire.Error {
	h := t.s.head
	switch {
	case h.LedgerID != "" && h.LedgerID != c.LedgerID:
		return wire.NewError(wire.LedgerUntrusted, "the log belongs to another ledger")
	case h.Fingerprint != "" && h.Fingerprint != c.Fingerprint:
		return wire.NewError(wire.LedgerUntrusted, "the store has another fingerprint than the log")
	}
	format := h.Format
	if c.Upgrade || h.LedgerID == "" {
		format = events.NewestLogFormat
	}
	opened := events.LedgerOpened{Format: format, LedgerID: c.LedgerID, Writer: c.Writer, Node: c.Node, Program: c.Program,
		Limits: c.Limits, StoreFingerprint: c.Fingerprint}
	if h.LedgerID != "" && t.s.Format() >= 2 {
		opened.Limits = h.Limits
	}
	if format >= 2 {
		opened.Store = c.Store
	}
	t.emit(system, opened)
	return nil
}

// decide replaces the limits of the ledger. Nothing that is there goes, whatever they are.
func (c ChangeLimits) decide(t *draft) *wire.Error {
	h := t.s.head
	switch {
	case c.Limits == h.Limits:
		t.d.Repeat = true
		return nil
	case t.s.Format() < 2:
		return wire.NewError(wire.Unsupported, "the log is in an earlier format: effectd ledger upgrade")
	}
	if refusal := stillIn(h.LimitsRevision, c.Replaces, "limits"); refusal != nil {
		return refusal
	}
	t.emit(system, events.LimitsChanged{Limits: c.Limits, Revision: h.LimitsRevision + 1})
	return nil
}

// decide records a change of the ledger's own keys, once.
func (c ChangeKey) decide(t *draft) *wire.Error {
	h := t.s.head
	if t.s.Format() < 2 {
		return wire.NewError(wire.Unsupported, "the log is in an earlier format, which does not know changed keys: effectd ledger upgrade")
	}
	if t.d.Repeat = slices.Contains(h.Keys, c.KeyChanged); !t.d.Repeat {
		t.emit(system, c.KeyChanged)
	}
	return nil
}

// decide makes a life of a node known, so that it may claim. Who leads cannot have begun
// anew: then two processes run as one node.
func (c EnterStandby) decide(t *draft) *wire.Error {
	h := t.s.head
	switch known := h.Nodes[c.Node]; {
	case t.s.Format() < 2:
		return wire.NewError(wire.Unsupported, "the log is in an earlier format: effectd ledger upgrade")
	case known.Incarnation == c.Incarnation:
		t.d.Repeat = true
		return nil
	case known.Incarnation != "" && known == h.Writer():
		return wire.NewError(wire.NotDispatching, "the node of this name leads the ledger: another process runs as this node")
	}
	t.emit(system, events.LedgerOpened{Format: h.Format, LedgerID: h.LedgerID, Writer: c.Incarnation, Node: c.Node, Program: c.Program,
		Limits: h.Limits, Standby: true, StoreFingerprint: h.Fingerprint})
	return nil
}

// decide admits a contract version; one that is registered never changes.
func (c RegisterOperation) decide(t *draft) *wire.Error {
	name, version := c.Contract.Name, c.Contract.Version
	if known := t.s.Operation(name, version); known != nil {
		if known.Contract.Digest != c.Contract.Digest {
			return wire.FieldError(wire.InvalidRequest, "version", "operation "+string(name)+" is registered with another contract under this version: give it a new version")
		}
		t.d.Repeat = true
		return nil
	}
	if _, err := operation.CompileIn(t.s.Format(), c.Contract.File, []byte(c.Contract.Text)); err != nil {
		return wire.FieldError(wire.Unsupported, "operation", fmt.Sprintf("%s needs log format %d, but the log is in format %d; run effectd ledger upgrade, or remove the setting: %v",
			name, c.Contract.MinFormat(), t.s.Format(), err))
	}
	about := system
	about.operation = name
	return t.enact(about, "operation", events.OperationRegistered{Version: version, Digest: c.Contract.Digest, Contract: c.Contract.Text})
}

// decide ends a version for new effects; alone, however many effects use it.
func (c RetireOperation) decide(t *draft) *wire.Error {
	known := t.s.Operation(c.Name, c.Version)
	if known == nil || c.Version == 0 {
		return wire.FieldError(wire.UnknownOperation, "operation", "no such operation or version is registered")
	}
	if known.Retired {
		t.d.Repeat = true
		return nil
	}
	about := system
	about.operation = c.Name
	t.emit(about, events.OperationRetired{Version: c.Version})
	return nil
}

// decide replaces the owner's policy.
func (c ChangePolicy) decide(t *draft) *wire.Error {
	digest := events.DigestBytes([]byte(c.Text))
	if t.s.rules.revision > 0 && digest == t.s.rules.digest {
		t.d.Repeat = true
		return nil
	}
	if len(c.Text) > policy.MaxTextBeforeFormat3 && t.s.Format() < 3 {
		return wire.FieldError(wire.Unsupported, "policy", "a policy file longer than 48 KiB needs log format 3; run effectd ledger upgrade")
	}
	parsed, err := policy.Parse([]byte(c.Text), nil)
	if err != nil {
		return wire.FieldError(wire.InvalidRequest, "policy", err.Error())
	}
	if parsed.ReadsGuarantees() && t.s.Format() < 2 {
		return wire.FieldError(wire.Unsupported, "policy", "it reads context.supports, and the log is in an earlier format: effectd ledger upgrade")
	}
	if refusal := stillIn(t.s.rules.revision, c.Replaces, "policy"); refusal != nil {
		return refusal
	}
	return t.enact(system, "policy", events.PolicyChanged{Revision: t.s.rules.revision + 1, PolicySHA256: digest, Policy: c.Text})
}

// stillIn refuses to replace a revision that another one has replaced already.
func stillIn(force, replaces int64, field string) *wire.Error {
	if replaces != 0 && replaces != force {
		return wire.FieldError(wire.IllegalTransition, field, fmt.Sprintf("it was made from revision %d, and revision %d is in force", replaces, force))
	}
	return nil
}

// MaxRules is the largest record of a policy, a table of users or a contract, in bytes: with
// its entry it is one message of the NATS server, which takes 2 MiB.
const MaxRules = 2<<20 - 4<<10

// enact appends a new part of the rules, if a message can hold it.
func (t *draft) enact(about subject, field string, d events.Data) *wire.Error {
	c := t.compose(about, d)
	if size := len(c.encoded); size > MaxRules {
		return wire.FieldError(wire.RecordTooLarge, field, fmt.Sprintf("its record has %d bytes, and one entry of the log takes %d", size, MaxRules))
	}
	t.push(c)
	return nil
}

// decide replaces the principal table.
func (c ChangeAccess) decide(t *draft) *wire.Error {
	users := slices.Clone(c.Users)
	slices.SortFunc(users, func(a, b events.User) int {
		return cmp.Or(cmp.Compare(a.Tenant, b.Tenant), cmp.Compare(a.Principal, b.Principal))
	})
	if t.s.rules.access.Revision > 0 && events.DigestOf(users) == events.DigestOf(t.s.rules.access.Users) {
		t.d.Repeat = true
		return nil
	}
	if refusal := checkUsers(users); refusal != nil {
		return refusal
	}
	if refusal := t.s.checkIdentities(users); refusal != nil {
		return refusal
	}
	if refusal := stillIn(t.s.rules.access.Revision, c.Replaces, "users"); refusal != nil {
		return refusal
	}
	return t.enact(system, "users", events.AccessChanged{Revision: t.s.rules.access.Revision + 1, Users: users})
}

// checkUsers refuses a sorted table that could not say who is who.
func checkUsers(users []events.User) *wire.Error {
	roles := []events.Role{events.RoleProducer, events.RoleApprover, events.RoleOperator, events.RoleAuditor, events.RoleExecutor}
	for i, u := range users {
		switch {
		case !events.ValidToken(string(u.Tenant)), !events.ValidToken(string(u.Principal)), u.Principal == events.SystemPrincipal:
			return wire.FieldError(wire.InvalidRequest, "users", "tenant and principal are tokens, and not the reserved ones")
		case !slices.Contains(roles, u.Role):
			return wire.FieldError(wire.InvalidRequest, "users", "role "+string(u.Role)+" is not known")
		case i > 0 && u.Tenant == users[i-1].Tenant && u.Principal == users[i-1].Principal:
			return wire.FieldError(wire.InvalidRequest, "users", "principal "+string(u.Principal)+" is there twice")
		}
	}
	return nil
}
