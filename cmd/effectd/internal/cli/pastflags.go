package cli

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/display"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/checkpoint"
	"github.com/effectd/effectd/events/wire"
)

// PastFlags make a read command answer from the log instead of asking a node: from a copy, up to a
// point, or both. A ledger's log requires an auditor's key, and has the data of all tenants.
type PastFlags struct {
	LogSourceFlags
	TenantName string `name:"tenant" placeholder:"NAME" help:"Tenant to read from an export or a backup (default: that of --as, or main)."`
	AsOf       string `name:"as-of" placeholder:"SEQ.N|TIME|1h" help:"Replay the log to show a past state. Specify a log position, a time, or a duration such as 1h for one hour ago. This also reads a stopped node."`
}

// ReadsLog reports whether the command answers from the log.
func (f *PastFlags) ReadsLog() bool { return f.AsOf != "" || f.IsCopy() }

// Tenant returns the tenant that the command reads.
func (f *PastFlags) Tenant() events.Tenant {
	return cmp.Or(events.Tenant(f.TenantName), f.Target.Tenant())
}

// PrincipalOf is like [Target.PrincipalOf], in the tenant that the command reads.
func (f *PastFlags) PrincipalOf(name string) events.Principal {
	return events.Principal(strings.TrimPrefix(name, string(f.Tenant())+"/"))
}

// nodeOnlyFlags select or wait for something that only a running node has.
var nodeOnlyFlags = []string{"min-position", "timeout", "attention", "cause", "absent", "exception"}

// CheckSource refuses the flags that do not fit the source.
func (f *PastFlags) CheckSource(e *Env) error {
	switch i := slices.IndexFunc(nodeOnlyFlags, e.hasFlag); {
	case f.IsCopy() && i >= 0:
		return NeedsNode("--" + nodeOnlyFlags[i])
	case !f.IsCopy() && f.TenantName != "":
		return clierr.Usage("--tenant requires --export or --backup", "to read another tenant of a ledger, pass --as TENANT/NAME")
	case !f.ReadsLog() && f.ArchiveDir != "":
		return clierr.Usage("--archive-dir requires --backup or --as-of", "a node reads its own archive")
	}
	return nil
}

// NeedsNode refuses a flag that a copy of the log cannot answer.
func NeedsNode(flag string) error {
	return clierr.Usage(flag+" cannot be used with --export or --backup, because it needs a running node", "omit "+flag+", or ask the ledger")
}

// LoadState returns the state at --as-of, or at the end of the copy. In a copy, a list by the given
// fields, which may be nil, also finds collected effects.
func (f *PastFlags) LoadState(e *Env, start FromLogFlag, fields *wire.FieldFilter) (*Past, error) {
	point, err := f.ParseAsOf(e)
	if err != nil {
		return nil, err
	}
	if !f.IsCopy() {
		e.enterTenant(&f.Target, f.Tenant(), events.RoleAuditor)
		return start.LoadPast(e, &f.LogSourceFlags, point)
	}
	fold := replay.New(point)
	if fields != nil {
		fold.KeepCollected(*fields)
	}
	apply := f.prepareFold(e, fold)
	err = f.ReadSoundLog(e, func(entry *events.Stored) (bool, error) {
		if fold.Done() {
			return false, nil
		}
		return apply(entry)
	})
	if err != nil {
		return nil, err
	}
	moments, err := fold.Moments()
	return &Past{env: e, Moments: moments}, err
}

// ParseAsOf returns the point of --as-of, or else the end of the log.
func (f *PastFlags) ParseAsOf(e *Env) (replay.Point, error) {
	now := e.Now()
	point, err := ParseReplayPoint("--as-of", f.AsOf, now)
	if err == nil && e.hasFlag("timezone") && (datePattern.MatchString(f.AsOf) || timeWithoutZonePattern.MatchString(toRFC3339(f.AsOf))) {
		e.Note("note: --timezone does not apply to --as-of, which means %s; for another zone, give a time with its offset", point)
	}
	return point, err
}

// ReadSoundLog passes the entries to `use` until that returns false. It audits a copy to its end, so
// the entries can be trusted only if it succeeds.
func (f *PastFlags) ReadSoundLog(e *Env, use func(*events.Stored) (more bool, err error)) error {
	if !f.IsCopy() {
		e.enterTenant(&f.Target, f.Tenant(), events.RoleAuditor)
		return f.Read(e, "replay", use)
	}
	more := true
	checked := CheckedSourceFlags{LogSourceFlags: f.LogSourceFlags}
	end, err := checked.auditCopy(e, checkpoint.Head{}, func(entry *events.Stored) (err error) {
		if more {
			more, err = use(entry)
		}
		return err
	})
	if err != nil {
		return err
	}
	e.Note("note: the copy ends at position %s, of %s, and breaks no rule; to check that it is authentic and not cut short, run: %s",
		end.Position(), display.Time(end.Time), hint.New("verify", "--key KEY --head FILE"))
	f.warnOfMissingHistory(e, end)
	return cmp.Or(e.dropForeignUnits(f.Data, end.State.Head().LedgerID), f.enterTenantOfCopy(e, end.State))
}

// warnOfMissingHistory names the periods that a copy does not cover. The state at a time in one of them looks complete.
func (f *PastFlags) warnOfMissingHistory(e *Env, end replay.Moment) {
	for gap := end.State.Head().Gap; gap != nil; gap = gap.Before {
		e.Note("warning: a restore lost the history that followed %s, so an answer about a later time may lack effects, and its amounts may be too low",
			display.Time(gap.From))
	}
	point, _ := ParseReplayPoint("--as-of", f.AsOf, e.Now()) // the command has checked it
	isTime := f.AsOf != "" && point.Entry() == 0
	if isTime && point.Compare(&events.Stored{Entry: events.Entry{Seq: end.Position().Seq, Time: end.Time}}) < 0 {
		e.Note("warning: --as-of %s is after the copy's last entry, so the answer lacks anything that happened between them", point)
	}
}

// enterTenantOfCopy is like [Env.enterTenant]. It fails if the copy lacks the tenant, because every
// answer would then be empty.
func (f *PastFlags) enterTenantOfCopy(e *Env, end *aggregate.State) error {
	isPresent := map[events.Tenant]bool{}
	for _, u := range end.Users() {
		isPresent[u.Tenant] = true
	}
	end.EachTask(func(t *aggregate.Task) bool { // a tenant's users may have been removed
		isPresent[t.Tenant] = true
		return true
	})
	own := f.Tenant()
	var others []string
	for tenant := range isPresent {
		if tenant != own {
			others = append(others, Sanitize(string(tenant)))
		}
	}
	findsAnyTenant := e.Command.Path() == "get" && !e.hasFlag("run-id")
	if len(others) == 0 || findsAnyTenant {
		return nil
	}
	slices.Sort(others)
	if len(others) > maxNamedTenants {
		others = append(others[:maxNamedTenants], "and more")
	}
	if !isPresent[own] {
		return clierr.Usage(fmt.Sprintf("the copy has no tenant %s", Sanitize(string(own))), "pass --tenant with one of: "+strings.Join(others, ", "))
	}
	e.tenancy = &connect.Tenancy{Own: own}
	e.Note("note: this covers only tenant %s; to read another, pass --tenant with one of: %s", own, strings.Join(others, ", "))
	return nil
}
