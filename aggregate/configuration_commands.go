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

// This file decides the commands that open the ledger, record its nodes, and change its limits,
// keys, contracts, policy and user list.

// systemSubject is the subject of events that the ledger itself emits.
var systemSubject = eventEnvelope{tenant: events.SystemTenant, actor: events.SystemActor}

// decide creates the ledger, or records that a new writer has taken over.
func (c OpenLedger) decide(tx *draft) *wire.Error {
	h := tx.s.head
	switch {
	case h.LedgerID != "" && h.LedgerID != c.LedgerID:
		return wire.NewError(wire.LedgerUntrusted, "the log belongs to a different ledger")
	case h.Fingerprint != "" && h.Fingerprint != c.Fingerprint:
		return wire.NewError(wire.LedgerUntrusted, "the store's fingerprint does not match the fingerprint in the log")
	}
	opened := events.LedgerOpened{Format: h.Format, LedgerID: c.LedgerID, Writer: c.Writer, Node: c.Node, Program: c.Program,
		Limits: c.Limits, StoreFingerprint: c.Fingerprint, Store: c.Store}
	if c.Upgrade || h.LedgerID == "" {
		opened.Format = events.NewestLogFormat
	}
	if h.LedgerID != "" && tx.s.Format() >= formatWithLimitChanges {
		opened.Limits = h.Limits
	}
	opened.Handover = h.Format >= formatWithHandovers && c.HandedOverBy != "" && c.HandedOverBy == h.Writer().Incarnation
	tx.emit(systemSubject, opened)
	return nil
}

// decide replaces the ledger's limits. Lowering a limit never removes existing records.
func (c ChangeLimits) decide(tx *draft) *wire.Error {
	h := tx.s.head
	if c.Limits == h.Limits {
		tx.d.Repeat = true
		return nil
	}
	if refusal := cmp.Or(tx.s.checkConfigRevision(c.ConfigRevision), checkRevision(h.LimitsRevision, c.Replaces, "limits")); refusal != nil {
		return refusal
	}
	tx.emit(systemSubject, events.LimitsChanged{Attribution: loggable(c.Attribution), Limits: c.Limits, Revision: h.LimitsRevision + 1})
	return nil
}

// decide records a rotation of one of the ledger's keys, unless it is already recorded.
func (c ChangeKey) decide(tx *draft) *wire.Error {
	h := tx.s.head
	tx.d.Repeat = slices.Contains(h.Keys, c.KeyChanged)
	if !tx.d.Repeat {
		tx.emit(systemSubject, c.KeyChanged)
	}
	return nil
}

// decide records a standby's incarnation, so that the standby may claim effects. It rejects a
// standby that has the leader's node name, because two processes would then be running as one node.
func (c EnterStandby) decide(tx *draft) *wire.Error {
	h := tx.s.head
	switch known := h.Nodes[c.Node]; {
	case known.Incarnation == c.Incarnation:
		tx.d.Repeat = true
		return nil
	case known.Incarnation != "" && known == h.Writer():
		return wire.NewError(wire.NotDispatching, "another process is already running as the leader under this node's name")
	}
	tx.emit(systemSubject, events.LedgerOpened{Format: h.Format, LedgerID: h.LedgerID, Writer: c.Incarnation, Node: c.Node, Program: c.Program,
		Limits: h.Limits, Standby: true, StoreFingerprint: h.Fingerprint})
	return nil
}

// decide registers a contract version. A registered version is immutable.
func (c RegisterOperation) decide(tx *draft) *wire.Error {
	name, version := c.Contract.Name, c.Contract.Version
	if known := tx.s.Operation(name, version); known != nil {
		if known.Contract.Digest != c.Contract.Digest {
			return wire.FieldError(wire.InvalidRequest, "version", "this version of operation "+string(name)+" is already registered with a different contract; give the changed contract a new version")
		}
		tx.d.Repeat = true
		return nil
	}
	if _, err := operation.CompileIn(tx.s.Format(), c.Contract.File, []byte(c.Contract.Text)); err != nil {
		return wire.FieldError(wire.Unsupported, "operation", fmt.Sprintf("%s requires log format %d, but the log is in "+
			"format %d; run effectd ledger upgrade, or remove the unsupported setting: %v",
			name, c.Contract.MinFormat(), tx.s.Format(), err))
	}
	if tx.s.Format() >= formatWithClosedVersions { // before that, only the node that proposes the file refuses it
		if refusal := tx.s.CheckNewKey(c.Contract); refusal != nil {
			return refusal
		}
	}
	about := systemSubject
	about.operation = name
	return tx.emitRuleChange(about, "operation", events.OperationRegistered{Attribution: loggable(c.Attribution), Version: version, Digest: c.Contract.Digest, Contract: c.Contract.Text})
}

// decide retires a version of an operation. It emits a single event, regardless of how many effects
// use that version.
func (c RetireOperation) decide(tx *draft) *wire.Error {
	known := tx.s.Operation(c.Name, c.Version)
	if known == nil || c.Version == 0 {
		return wire.FieldError(wire.UnknownOperation, "operation", "no such operation or version is registered")
	}
	if known.Retired {
		tx.d.Repeat = true
		return nil
	}
	about := systemSubject
	about.operation = c.Name
	tx.emit(about, events.OperationRetired{Attribution: loggable(c.Attribution), Version: c.Version})
	return nil
}

// decide replaces the owner's policy.
func (c ChangePolicy) decide(tx *draft) *wire.Error {
	digest := events.DigestBytes([]byte(c.Text))
	if tx.s.rules.revision > 0 && digest == tx.s.rules.digest && !tx.s.CanEnforceQuorums() {
		tx.d.Repeat = true
		return nil
	}
	parsed, err := policy.Parse([]byte(c.Text), nil)
	if err != nil {
		return wire.FieldError(wire.InvalidRequest, "policy", err.Error())
	}
	if refusal := checkQuorums(parsed); refusal != nil {
		return refusal
	}
	if refusal := cmp.Or(tx.s.checkConfigRevision(c.ConfigRevision), checkRevision(tx.s.rules.revision, c.Replaces, "policy")); refusal != nil {
		return refusal
	}
	return tx.emitRuleChange(systemSubject, "policy", events.PolicyChanged{Attribution: loggable(c.Attribution), Revision: tx.s.rules.revision + 1, PolicySHA256: digest, Policy: c.Text})
}

// checkRevision refuses a change that is based on a superseded revision.
func checkRevision(current, replaces int64, field string) *wire.Error {
	if replaces != 0 && replaces != current {
		return wire.FieldError(wire.IllegalTransition, field, fmt.Sprintf("the change is based on revision %d, but the "+
			"current revision is %d", replaces, current))
	}
	return nil
}

// MaxRules is the maximum size in bytes of an event that records a policy, a user list or a
// contract. The enclosing entry must fit in one 2 MiB NATS message.
const MaxRules = 2<<20 - 4<<10

// emitRuleChange emits a rule change event, or returns an error if the event is larger than
// [MaxRules].
func (tx *draft) emitRuleChange(about eventEnvelope, field string, d events.Data) *wire.Error {
	c := tx.encodeEvent(about, d)
	if size := len(c.encoded); size > MaxRules {
		return wire.FieldError(wire.RecordTooLarge, field, fmt.Sprintf(
			"the encoded record is %d bytes long, but a log entry is limited to %d bytes",
			size, MaxRules))
	}
	tx.push(c)
	return nil
}

// decide replaces the user list.
func (c ChangeAccess) decide(tx *draft) *wire.Error {
	users := slices.Clone(c.Users)
	slices.SortFunc(users, func(a, b events.User) int {
		return cmp.Or(cmp.Compare(a.Tenant, b.Tenant), cmp.Compare(a.Principal, b.Principal))
	})
	if tx.s.rules.access.Revision > 0 && events.DigestOf(users) == events.DigestOf(tx.s.rules.access.Users) {
		tx.d.Repeat = true
		return nil
	}
	if refusal := checkUsers(users); refusal != nil {
		return refusal
	}
	if refusal := cmp.Or(checkGroups(users), checkEmails(users)); refusal != nil {
		return refusal
	}
	if refusal := tx.s.checkIdentities(users); refusal != nil {
		return refusal
	}
	if refusal := cmp.Or(tx.s.checkConfigRevision(c.ConfigRevision), checkRevision(tx.s.rules.access.Revision, c.Replaces, "users")); refusal != nil {
		return refusal
	}
	return tx.emitRuleChange(systemSubject, "users", events.AccessChanged{Attribution: loggable(c.Attribution), Revision: tx.s.rules.access.Revision + 1, Users: users})
}

// checkUsers returns an error if the user list contains an invalid name, an unknown role or a
// duplicate user. The list must be sorted.
func checkUsers(users []events.User) *wire.Error {
	roles := []events.Role{events.RoleProducer, events.RoleApprover, events.RoleOperator, events.RoleAuditor, events.RoleExecutor}
	for i, u := range users {
		switch {
		case !events.ValidToken(string(u.Tenant)), !events.ValidToken(string(u.Principal)), u.Principal == events.SystemPrincipal:
			return wire.FieldError(wire.InvalidRequest, "users", "tenant and principal names must be valid tokens and must "+
				"not be reserved names")
		case !slices.Contains(roles, u.Role):
			return wire.FieldError(wire.InvalidRequest, "users", "unknown role "+string(u.Role))
		case i > 0 && u.Tenant == users[i-1].Tenant && u.Principal == users[i-1].Principal:
			return wire.FieldError(wire.InvalidRequest, "users", "principal "+string(u.Principal)+" is listed twice")
		}
	}
	return nil
}

// The rest of the file has what the log records only for an investigator. No rule depends on it.

// RecordStop records that an incarnation has shut down cleanly.
type RecordStop struct{ events.Dispatcher }

// RecordShred records that an operator has erased the data that these effects had outside the log.
type RecordShred struct {
	Caller
	Effects []events.EffectID
	// AlreadyDeleted is [events.PayloadShredded.AlreadyDeleted].
	AlreadyDeleted bool
}

func (c RecordStop) decide(tx *draft) *wire.Error {
	isCurrent := c.Incarnation != "" && tx.s.head.Nodes[c.Node].Incarnation == c.Incarnation
	if isCurrent {
		tx.emit(systemSubject, events.NodeStopped{Node: c.Node, Writer: c.Incarnation})
	}
	return nil
}

func (c RecordShred) decide(tx *draft) *wire.Error {
	if _, refusal := tx.requireUser(c.Caller, events.RoleOperator); refusal != nil {
		return refusal
	}
	if c.AlreadyDeleted && tx.s.Format() < formatWithDeletedPayloads {
		return wire.NewError(wire.Unsupported, "the payload had already been deleted, so its ciphertext may remain in the NATS server's files, "+
			"which this log format cannot record; run effectd ledger upgrade, and repeat this command")
	}
	for _, id := range c.Effects {
		if e := tx.s.Effect(id); e != nil && e.Tenant == c.Tenant {
			tx.emitEffectEvent(e, c.Actor(), events.PayloadShredded{By: c.Actor(), ResponsesOnly: e.Prepared.PayloadRef == "", AlreadyDeleted: c.AlreadyDeleted})
		}
	}
	return nil
}

// loggable returns a, or nothing if it is not valid. An attribution never blocks its change.
func loggable(a events.Attribution) events.Attribution {
	if !a.IsValid() {
		return events.Attribution{}
	}
	return a
}
