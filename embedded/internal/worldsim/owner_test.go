package worldsim

import (
	"fmt"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// This file holds the actions of the ledger's owner, who edits its files and runs its node.

// found creates the ledger with its first users, rules and task.
func (w *world) found() {
	w.site = newSite()
	state := aggregate.New()
	if w.traits.isUpgraded {
		first := rehearsal.Recorded(fmt.Sprintf("format%d/start", w.traits.formerFormat)).Entries[0]
		if err := w.site.log.Append(w.t.Context(), first); err != nil {
			w.t.Fatalf("appending the first entry: %v", err)
		}
		state.Apply(&first)
		w.count(logUpgraded)
		w.rules.permitTTL = 5 * time.Minute // an older ledger keeps the default of its time
	} else {
		w.rules.permitTTL = w.traits.permitTTL
	}
	w.startNode(state, func() { w.openLedger(rehearsal.Fingerprint, !state.IsWritable()) })
	w.hire("pat", events.RoleProducer)
	w.hire("pia", events.RoleProducer)
	w.hire("olga", events.RoleOperator)
	w.hire("otto", events.RoleOperator)
	w.hire("fay", events.RoleApprover, "finance")
	w.hire("fred", events.RoleApprover, "finance")
	w.hire("mark", events.RoleApprover, "marketing")
	w.applyUsers()
	w.addVersion()
	w.addRefundOperation()
	w.changePolicy()
	w.openTask()
}

func (w *world) mustCommand(c aggregate.Command) {
	if !w.command(c) {
		w.t.Fatalf("want the owner's command to be accepted: %s", w.story[len(w.story)-1])
	}
}

func (w *world) openLedger(store events.Digest, upgrade bool) {
	w.mustCommand(aggregate.OpenLedger{LedgerID: rehearsal.LedgerID, Writer: w.node.self.Incarnation, Node: w.node.self.Node,
		Program: "worldsim", Limits: w.limits(), Fingerprint: store, Upgrade: upgrade})
}

// limits returns the limits that the product derives from the owner's settings.
func (w *world) limits() events.Limits {
	return home.Config{PermitTTL: home.Duration(w.rules.permitTTL)}.LedgerLimits()
}

func (w *world) applyUsers() {
	var users []events.User
	for _, p := range w.people {
		if !p.isGone {
			users = append(users, events.User{Tenant: tenant, Principal: p.name, Role: p.role, Groups: p.groups, PublicKey: p.key.public})
			users[len(users)-1].Email = string(p.name) + "@example.org"
		}
	}
	w.rules.authorityChanged = w.nextMoment()
	w.mustCommand(aggregate.ChangeAccess{Users: users})
}

// replaceUser removes a user, and gives the name to a successor with a new key.
func (w *world) replaceUser() {
	p := w.anyone(pick(w, events.RoleApprover, events.RoleApprover, events.RoleApprover, events.RoleApprover, events.RoleOperator, events.RoleProducer))
	w.tell("the owner replaces %s", p.name)
	p.isGone = true
	w.hire(p.name, p.role, p.groups...)
	w.applyUsers()
}

// swapGroups lets two approvers change places.
func (w *world) swapGroups() {
	a, b := w.anyone(events.RoleApprover), w.anyone(events.RoleApprover)
	a.groups, b.groups = b.groups, a.groups
	w.tell("the owner moves %s to %v and %s to %v", a.name, a.groups, b.name, b.groups)
	w.applyUsers()
}

func (w *world) togglePasskey() {
	p := w.anyone(events.RoleApprover)
	w.tell("the owner adds or removes the passkey of %s", p.name)
	if p.passkey != nil {
		w.rules.authorityChanged = w.nextMoment()
		w.mustCommand(aggregate.RemovePasskey{User: p.actor(), ID: p.passkey.ID})
		p.passkey = nil
		return
	}
	p.passkey = rehearsal.NewDevice(fmt.Sprint("phone ", w.nextMoment()), "https://ledger.example.org")
	w.mustCommand(aggregate.AddPasskey{User: p.actor(), UserID: p.key.public, Passkey: p.passkey.Passkey()})
}

func (w *world) toggleToken() { w.toggleTokenOf(w.anyone(events.RoleProducer)) }

func (w *world) toggleTokenOf(p *person) {
	if p.token != "" {
		w.tell("the owner removes the token of %s", p.name)
		w.rules.removedTokens = append(w.rules.removedTokens, p.token)
		w.mustCommand(aggregate.RemoveToken{User: p.actor(), ID: p.token})
		p.token = ""
		return
	}
	digest := events.DigestOf(w.nextMoment())
	p.token = events.TokenID(digest)
	token := events.Token{ID: p.token, SHA256: digest, User: p.actor()}
	if p.role == events.RoleProducer && w.node.ledger.State().Format() >= 9 && !w.traits.hasRepairs && w.chance(0.5) {
		ends := w.now().Add(w.upTo(time.Minute) + time.Second).Truncate(time.Millisecond)
		token.ExpiresAt = events.Instant(ends.UnixNano())
		w.rules.shortTokens = append(w.rules.shortTokens, token)
	}
	w.mustCommand(aggregate.AddToken{UserID: p.key.public, Token: token})
}

func (w *world) randomQuorum() quorum {
	return pick(w, quorum{}, quorum{}, quorum{"finance", 1}, quorum{"finance", 2})
}

// maxVersions bounds the number of distinct contracts that have to be compiled.
const maxVersions = 3

func (w *world) addVersion() {
	number := len(w.rules.versions) + 1
	if number > maxVersions {
		return
	}
	u := uniqueness{isDeclared: w.chance(0.85) && (number > 1 || w.chance(0.7))}
	u.isApprovable = u.isDeclared && w.chance(0.65)
	if u.isApprovable {
		u.lifters = w.randomQuorum()
	}
	v := version{unique: u, query: w.chooseQueryRules()}
	if w.traits.contract.isPaced {
		v.perMinute = pick(w, slowRate, fastRate, fastRate)
	}
	w.register(v)
}

func (w *world) register(v version) {
	v.holdAfter = w.traits.contract.holdAfter
	v.keepsTrying, v.returns = w.traits.contract.keepsTrying, w.newReturnRule()
	number := len(w.rules.versions) + 1
	w.tell("the owner adds version %d with %+v", number, v)
	w.mustCommand(aggregate.RegisterOperation{Contract: w.followEarlierVersions(w.traits.contract.compile(number, v), &v)})
	w.rules.versions = append(w.rules.versions, v)
	w.noteVersionChange()
}

// The rates of paced operations, in sends per minute.
const slowRate, fastRate = 3, 12

// lowerRate adds a version that differs only in its rate, while several payments wait.
func (w *world) lowerRate() {
	if v := w.rules.newest(); v.perMinute == fastRate && len(filter(w.effects, w.isIn(wire.StateAdmitted))) > 2 {
		v.perMinute = slowRate
		w.register(v)
	}
}

// retireVersion retires a version, unless it is the only one left.
func (w *world) retireVersion() {
	if len(filter(w.rules.versions, func(v version) bool { return !v.isRetired })) < 2 {
		return
	}
	i := w.random.IntN(len(w.rules.versions))
	w.tell("the owner retires version %d", i+1)
	w.mustCommand(aggregate.RetireOperation{Name: payOperation, Version: int64(i + 1)})
	w.rules.versions[i].isRetired = true
	w.noteVersionChange()
}

func (w *world) noteVersionChange() {
	w.rules.versionsChanged, w.rules.versionsChangedAt = w.nextMoment(), w.now()
	w.pacing.endHold()
}

func (w *world) changePolicy() {
	w.applyPolicy(policyTerms{above: pick[int64](w, 0, 0, 1500, 4000), approvers: w.randomQuorum(), blockedVendor: pick(w, "", "", "", "", vendors[0])})
}

func (w *world) applyPolicy(p policyTerms) {
	// A restarted node refuses another policy until its first sweep.
	for end := w.now().Add(time.Minute); w.now().Before(end) && !w.node.ledger.ConfirmPolicyIsApplied(w.node.ctx); {
		w.pass(sweepEvery)
	}
	w.tell("the owner applies the policy %+v", p)
	w.rules.authorityChanged = w.nextMoment()
	w.mustCommand(aggregate.ChangePolicy{Text: p.text()})
	w.rules.policy = p
}

// changeCapacity sometimes leaves so few records that the node collects effects by itself.
func (w *world) changeCapacity() { w.setCapacity(pick(w, 24, w.limits().EffectRecords)) }

func (w *world) setCapacity(records int64) {
	limits := w.limits()
	limits.EffectRecords, w.rules.capacity = records, records
	w.mustCommand(aggregate.ChangeLimits{Limits: limits})
}

// misplaceSecret removes or replaces the API key, and restores it a little later.
func (w *world) misplaceSecret() {
	w.tell("the owner misplaces the API key")
	w.rules.secretChanged = w.nextMoment()
	if w.site.secrets.Delete(apiSecret); w.chance(0.5) {
		w.site.secrets.Store(apiSecret, "second API key")
	}
	w.after(w.upTo(4*w.traits.pace), func() {
		w.site.secrets.Store(apiSecret, "first API key")
		w.rules.secretChanged = w.nextMoment()
	})
}

// restart kills the node, sometimes with its spool, and starts it again.
func (w *world) restart() {
	w.tell("the node restarts")
	w.restartWith(func() { w.openLedger(w.node.ledger.State().Head().Fingerprint, false) })
}

func (w *world) restartWith(first func()) {
	w.node.stop()
	w.pacing.last = nil // a new incarnation does not know when the last request left
	w.catchUp()
	if w.chance(0.2) {
		w.site.disk = vfs.NewMem()
	}
	w.startNode(w.node.ledger.State().Branch(), first)
}

// recoverStore moves the whole log to a new store. A cautious owner also declares that entries may
// be missing, which makes every open effect unknown.
func (w *world) recoverStore() {
	store, isCautious := events.DigestOf(w.nextMoment()), w.chance(0.5)
	w.tell("the owner recovers the ledger, cautious: %v", isCautious)
	if isCautious {
		defer w.planReplacement()()
	}
	w.restartWith(func() {
		w.mustCommand(aggregate.RecoverLedger{From: "store", Fingerprint: store, HistoryMissing: isCautious})
		w.openLedger(store, false)
		if isCautious {
			w.rules.gapDeclared = w.nextMoment()
			allowed := []events.OperationName{payOperation}
			if w.rules.allowsRefunds {
				allowed = append(allowed, refundOperation)
			}
			w.mustCommand(aggregate.ConfirmPlace{Place: events.PlaceConfirmed{Node: w.node.self.Node, Place: "restored", Allowed: allowed}})
			w.mustCommand(aggregate.LoseTrack{Limit: len(w.effects) + 1})
		}
	})
}

// maintain does one of the chores that should never affect a payment.
func (w *world) maintain() {
	head := w.node.ledger.State().Head()
	w.mustCommand(aggregate.ApplyConfig{Revision: head.ConfigRevision + 1})
	if u := w.node.ledger.State().Users()[0]; u.Email != "" {
		w.mustCommand(aggregate.PinAccount{Email: u.Email, Account: events.Account{Issuer: "https://id.example.org", Subject: u.Identity()}})
	}
	former := "key 0"
	if len(head.Keys) > 0 {
		former = head.Keys[len(head.Keys)-1].PublicKey
	}
	w.mustCommand(pick[aggregate.Command](w,
		aggregate.ReadBarrier{},
		aggregate.RecordStop{Dispatcher: events.Dispatcher{Node: w.node.self.Node, Incarnation: head.Nodes[w.node.self.Node].Incarnation}},
		aggregate.ForgetMark{Mark: events.MarkForgotten{Mark: "backup", Node: rehearsal.Node}},
		aggregate.Sweep{Limit: 4, Recheck: true},
		aggregate.EnterStandby{Node: "standby", Incarnation: incarnation(1000 + w.nextMoment()), Program: "worldsim"},
		aggregate.ChangeKey{KeyChanged: events.KeyChanged{Key: events.KeyOfPayloads, Former: former, PublicKey: fmt.Sprint("key ", w.nextMoment())}},
		aggregate.RecordArchived{Segment: events.Archived{Dir: "archive", First: head.Archived.Last + 1, Last: head.Seq,
			LastSHA256: head.SHA256, ManifestSHA256: events.DigestOf(head.Seq)}},
	))
}

// runOutOfRoom refuses an admission in the way that the writer does when the disk is full.
func (w *world) runOutOfRoom() {
	if i := slices.IndexFunc(w.effects, w.isIn(wire.StatePermitted)); i >= 0 {
		e := w.effects[i]
		w.command(aggregate.RefuseForRoom{Why: wire.NewError(wire.CapacityExhausted, "the disk is full"),
			Of: aggregate.Admit{Caller: e.step.producer.caller(), Request: wire.AdmitRequest{EffectID: e.id}}})
	}
}
