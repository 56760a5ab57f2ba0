package archiver

import (
	"cmp"
	"context"
	"errors"
	"os"
	"strings"
	"time"

	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/embedded/offline"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/eventlog"
	"github.com/effectd/effectd/events/wire"
	"github.com/effectd/effectd/events/wire/endpoint"
)

// archiveReplyTimeout is how long an archive.run request waits for an archiving pass. After the
// timeout, the pass continues in the background.
const archiveReplyTimeout = 15 * time.Second

// ServeRun handles an `archive.run` request.
func (a *Archiver) ServeRun(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
	if user, known := a.Ledger.State().User(events.ActorOf(r.Tenant, r.Principal)); !known || user.Role != events.RoleOperator {
		return nil, wire.NewError(wire.Forbidden, "only an operator can archive the log")
	}
	request, refusal := wire.Decode[wire.ArchiveRunRequest](r.Body)
	switch {
	case refusal != nil:
		return nil, refusal
	case a.Ledger.Distrusted() != "":
		return nil, eventlog.Refusal(a.Ledger.Distrusted())
	case a.Settings.Dir == "":
		return nil, toArchiveRefusal(offline.CheckArchivable(a.Settings, eventlog.Status{}, events.Archived{}))
	case !a.Ledger.IsLeader():
		return nil, leadership.StandbyError()
	}
	keep := time.Duration(a.Settings.Keep)
	if request.KeepMS != nil {
		keep = time.Duration(*request.KeepMS) * time.Millisecond
	}
	before, err := a.Log.Status(ctx)
	if err != nil {
		return nil, toArchiveRefusal(err)
	}
	more, err := a.requestPass(ctx, a.Ledger.Instant().Add(-keep))
	if err != nil {
		return nil, toArchiveRefusal(err)
	}
	s, refusal := a.status(ctx)
	s.Removed, s.More = max(s.FirstSeq, before.FirstSeq)-before.FirstSeq, more
	return s, refusal
}

// requestPass asks the archiver to run one pass. The `more` result is true if the pass did not
// finish before the timeout.
func (a *Archiver) requestPass(ctx context.Context, cutoff events.Instant) (more bool, err error) {
	timeout := time.After(archiveReplyTimeout)
	r := archiveRequest{cutoff, make(chan error, 1)}
	for requests := a.requests; ; {
		select {
		case requests <- r:
			requests = nil
		case err := <-r.done:
			return false, err
		case <-timeout:
			return true, nil
		case <-ctx.Done():
			return false, ctx.Err()
		}
	}
}

// Stopped is the prefix of the error message that archive.run returns when an archiving
// step has failed.
const Stopped = "archiving has stopped"

func toArchiveRefusal(err error) *wire.Error {
	if refusal, ok := errors.AsType[*wire.Error](err); ok {
		return refusal
	}
	return &wire.Error{Code: wire.LedgerUnavailable, Message: Stopped + ": " + err.Error(), DueTo: wire.CauseArchive}
}

// ServeStatus handles an `archive.status` request.
func (a *Archiver) ServeStatus(ctx context.Context, r endpoint.Request) (any, *wire.Error) {
	if user, known := a.Ledger.State().User(events.ActorOf(r.Tenant, r.Principal)); !known || user.Role != events.RoleOperator && user.Role != events.RoleAuditor {
		return nil, wire.NewError(wire.Forbidden, "only an operator or auditor can read the archive's status")
	}
	if _, refusal := wire.Decode[wire.EmptyRequest](r.Body); refusal != nil {
		return nil, refusal
	}
	return a.status(ctx)
}

func (a *Archiver) status(ctx context.Context) (*wire.Archive, *wire.Error) {
	if a.Log == nil {
		return &wire.Archive{}, eventlog.Refusal(a.Ledger.Distrusted())
	}
	stream, err := a.Log.Status(ctx)
	if err != nil {
		return &wire.Archive{}, wire.NewError(wire.LedgerUnavailable, err.Error())
	}
	state := a.Ledger.State()
	newest := state.Head().Archived
	s, loss := offline.DescribeArchive(a.Settings, stream, newest, a.ForgottenArchive(false, newest.Last))
	s.Position = state.Head().Last
	isGivenUp := func(err error) bool { return loss != "" && errors.Is(err, os.ErrNotExist) }
	if err := a.Segments.Recheck(newest); err != nil && s.Reason == "" && !isGivenUp(err) {
		s.Reason, s.Damaged = err.Error(), offline.IsArchiveDamage(err)
	}
	a.addFailures(&s)
	s.Reason = cmp.Or(s.Reason, loss)
	if reason := a.Ledger.Distrusted(); reason != "" && s.Enabled {
		s.Reason, s.Damaged = "the ledger is not trusted: "+reason, false
	}
	return &s, nil
}

// addFailures adds what the last pass and the scrub have found to a status.
func (a *Archiver) addFailures(s *wire.Archive) {
	for _, failed := range []*error{a.failure.Load(), a.unread.Load()} {
		if failed != nil && s.Reason == "" {
			s.Reason, s.Damaged = (*failed).Error(), offline.IsArchiveDamage(*failed)
		}
	}
	if damage := a.damage.Load(); damage != nil && !s.Damaged { // no other reason may hide known damage
		s.Reason, s.Damaged = strings.TrimSuffix((*damage).Error()+"; "+s.Reason, "; "), true
	}
}
