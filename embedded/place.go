package embedded

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/leadership"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// ErrConfirmed: the owner has said that the ledger goes on where it is, and the node has to
// start anew to do so.
var ErrConfirmed = errors.New("the place of the ledger was confirmed; the node has to start anew")

// arrive finds out whether the directory is where it was. A ledger that was moved elsewhere is refused. One
// that comes from elsewhere is served, but nothing is written before its owner has confirmed the place.
func (n *directory) arrive() error {
	was, is, apart, err := n.home.Place(n.config)
	if err != nil {
		return err
	}
	moved, err := n.home.Moved()
	switch {
	case err != nil:
		return err
	case apart != "":
		n.apart, n.namable = apart, was.Namable(is)
		return nil
	case moved != nil && is.Confirmed == nil:
		return fmt.Errorf("%s: %w", n.home.Dir(), moved)
	case moved != nil:
		if err := n.home.Arrived(); err != nil {
			return err
		}
	}
	if n.opts.NATSURL == "" {
		if moved, err := n.home.StoreMoved(); err != nil || moved != nil {
			return errors.Join(err, storeMoved(n.home, moved))
		}
	}
	if was.Same(is) {
		return nil
	}
	return n.home.Settle(n.config, is.Confirmed)
}

// checkPlace compares the directory with the head of a trusted log. unconfirmed is the reason why
// nothing may be written until the owner has run confirm-place, if there is one.
func (n *directory) checkPlace(head aggregate.Head, shared bool) (unconfirmed, err error) {
	if err = n.detectRollback(head, shared); err == nil && shared {
		err = n.home.NoteElsewhere()
	}
	if err != nil {
		return nil, err
	}
	unconfirmed = n.unconfirmed(head)
	n.waits = unconfirmed != nil
	return unconfirmed, nil
}

// detectRollback notices that an older copy was restored over the directory, because the log ends
// before an entry that the directory has seen. Such a copy does not affect a shared log.
func (n *directory) detectRollback(head aggregate.Head, shared bool) error {
	reached, err := n.home.Reached()
	if err != nil || reached <= head.Seq || shared {
		return err
	}
	n.apart = fmt.Sprintf("an earlier state of it was copied over the directory, which has seen entry %d, and the log ends at %d", reached, head.Seq)
	if err := n.home.Lose(n.config, head.Time); err != nil {
		return err
	}
	return n.home.Reach(head.Seq)
}

// leaderKnows drops the owner's confirmation that a part of the history is missing, because another node
// leads: its log is the history, so nothing is missing in it.
func (n *directory) leaderKnows() error {
	_, is, apart, err := n.home.Place(n.config)
	if err != nil || apart != "" || is.Confirmed == nil || !is.Confirmed.HistoryMissing {
		return err
	}
	if err := n.home.FormerHeadKey(is.Confirmed.HeadKey); err != nil {
		return err
	}
	n.opts.Logger.Info("another node leads, so its log is the history: nothing becomes unknown, and the heads keep their key")
	return n.home.Settle(n.config, nil)
}

func storeMoved(h *home.Home, m *home.Moved) error {
	if m == nil {
		return nil
	}
	return fmt.Errorf("%s: the log of this ledger was moved to %s: serve it with --nats, and a key with --nkey", h.Dir(), m.To)
}

// unconfirmed says why nothing is written or sent until the owner has confirmed that the
// ledger goes on here; nil if nothing is to be confirmed.
func (n *directory) unconfirmed(head aggregate.Head) error {
	reason := n.apart
	if gap := head.Gap; reason == "" && gap != nil && !gap.Confirmed {
		if _, is, _, err := n.home.Place(n.config); err != nil || is.Confirmed != nil {
			return err
		}
		reason = "a part of its history is missing"
	}
	if reason == "" {
		return nil
	}
	err := fmt.Errorf("%s; another ledger may have gone on since. If none has, have this one go on: effectd ledger confirm-place --data %s",
		reason, n.home.Dir())
	if n.namable {
		err = fmt.Errorf("%w; if it is no copy, as in a new container, write \"place: NAME\" into %s and start again", err, n.home.ConfigFile())
	}
	return err
}

// unsettled refuses to go on before the owner has confirmed the place.
func (n *directory) unsettled() error {
	h, err := home.Open(n.opts.Data, n.opts.Config)
	if err != nil {
		return err
	}
	_, is, apart, err := h.Place(n.config)
	if err == nil && (apart != "" || is.Confirmed == nil) {
		err = fmt.Errorf("nothing is loaded before the place is confirmed: effectd ledger confirm-place --data %s", h.Dir())
	}
	return err
}

// lostAtOnce is how many effects one entry makes unknown.
const lostAtOnce = 50

// settlePlace writes the owner's confirmation of the place into the log, and makes those effects unknown
// that may have been sent elsewhere. No request is answered before that.
func (n *incarnation) settlePlace(ctx context.Context, l *ledger.Ledger) error {
	_, is, _, err := n.home.Place(n.config)
	if err != nil {
		return err
	}
	if said := is.Confirmed; said != nil {
		if l.State().Format() < 2 && (said.HistoryMissing || len(said.Allowed) > 0) {
			return n.Open(ctx, l, true) // format 1 cannot say it, and this comes back here
		}
		c := aggregate.ConfirmPlace{HistoryMissing: said.HistoryMissing, Since: said.Since,
			Place: events.PlaceConfirmed{Allowed: said.Allowed, Node: n.self.Node, Place: is.String(), HeadKey: said.HeadKey}}
		if err := leadership.AsError(l.Do(ctx, events.SystemActor, c)); err != nil {
			return err
		}
		if err := n.home.Settle(n.config, nil); err != nil {
			return err
		}
	}
	for len(l.State().Astray(1)) > 0 {
		if err := leadership.AsError(l.Do(ctx, events.SystemActor, aggregate.LoseTrack{Limit: lostAtOnce})); err != nil {
			return err
		}
	}
	return nil
}

// PlaceOptions are what an owner says of the place of a ledger.
type PlaceOptions struct {
	Data, Config string
	// External: the log is on a NATS server that all nodes of the ledger share, so no copy of
	// this directory can have gone on with another one.
	External bool
	// Allow are operations that take new effects though a part of the history is missing and
	// their service does not recognize a request that it has seen.
	Allow []events.OperationName
	Show  bool // confirm nothing, only show what a confirmation would do
}

// ConfirmedPlace is what an owner has said of the place of a ledger.
type ConfirmedPlace struct {
	Place          string                 `json:"place"`
	Reason         string                 `json:"reason,omitzero"` // why it was to be confirmed
	HistoryMissing bool                   `json:"history_missing"`
	Since          events.Instant         `json:"since,omitzero"`
	Unknown        int                    `json:"unknown"`          // effects that become unknown, since they may have been sent
	Refused        []events.OperationName `json:"refused,omitzero"` // operations that take no new effects until they are allowed by name
	// Until is when more of them begin to refuse: their services recognize what is missing in
	// the history for so long.
	Until map[events.OperationName]events.Instant `json:"until,omitempty"`
	// HeadKey is the new public key of the ledger: the former one may have signed what is missing.
	HeadKey string `json:"head_key,omitzero"`
}

// ConfirmPlace has the ledger of a directory go on where it is. The node that runs there, or
// the next one, writes that into the log before anything else. The state is that at the end
// of the log.
func ConfirmPlace(o PlaceOptions, end *aggregate.State) (r ConfirmedPlace, err error) {
	h, err := home.Open(o.Data, o.Config)
	if err != nil {
		return r, err
	}
	c, err := h.LoadConfig()
	if err != nil {
		return r, err
	}
	was, is, apart, err := h.Place(c)
	if err != nil {
		return r, err
	}
	head := end.Head()
	moved, err := h.Moved()
	if err != nil {
		return r, err
	}
	if moved != nil && apart == "" && is.Confirmed == nil {
		return r, fmt.Errorf("%s: %w", h.Dir(), moved)
	}
	if waits := head.Gap != nil && !head.Gap.Confirmed; apart == "" && !waits && is.Confirmed == nil && len(o.Allow) == 0 {
		return ConfirmedPlace{Place: is.String()}, nil
	}
	for _, name := range o.Allow {
		if end.Operation(name, 0) == nil {
			return r, fmt.Errorf("no operation %s is registered", name)
		}
	}
	said := home.Confirmation{}
	if is.Confirmed != nil && apart == "" {
		said = *is.Confirmed
	}
	said.Allowed = append(said.Allowed, o.Allow...)
	gap, renew := head.Gap, true
	switch whole := moved.Ends(head.Seq, head.SHA256); {
	case was.Lost != 0:
		said.HistoryMissing, said.Since = true, was.Lost
	case gap != nil && !gap.Confirmed:
		said.HistoryMissing, said.Since = true, gap.From
	case apart != "" && !whole && !o.External:
		said.HistoryMissing, said.Since = true, head.Time
	case apart != "" && !whole: // the other directory may still run
	default:
		renew = false
	}
	r = placed(is, apart, said, end)
	if o.Show {
		return r, nil
	}
	if renew {
		if err := h.Renew(); err != nil {
			return r, err
		}
	}
	if said.HistoryMissing && said.HeadKey == "" {
		if said.HeadKey, err = h.RenewHeadKey(now().Wall); err != nil {
			return r, err
		}
		r.HeadKey = said.HeadKey
	}
	return r, h.Settle(c, &said)
}

func placed(is home.Place, apart string, said home.Confirmation, end *aggregate.State) ConfirmedPlace {
	r := ConfirmedPlace{Place: is.String(), Reason: apart, HistoryMissing: said.HistoryMissing, Since: said.Since}
	if !said.HistoryMissing {
		return r
	}
	end.EachEffect(func(e *aggregate.Effect) bool {
		if !e.State.Terminal() && e.State != wire.StateUnknown && !end.IsInadmissible(e) {
			r.Unknown++
		}
		return true
	})
	r.Until = map[events.OperationName]events.Instant{}
	for _, o := range end.Operations() {
		if until := end.WouldRecognize(o.Contract, said.Since, said.Allowed); !o.Retired && until != aggregate.Never {
			before, known := r.Until[o.Contract.Name]
			if !known {
				before = until
			}
			r.Until[o.Contract.Name] = min(before, until)
		}
	}
	for name, until := range r.Until {
		if until <= events.InstantOf(time.Now()) {
			r.Refused = append(r.Refused, name)
			delete(r.Until, name)
		}
	}
	slices.Sort(r.Refused)
	return r
}
