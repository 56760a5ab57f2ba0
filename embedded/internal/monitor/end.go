package monitor

import (
	"cmp"
	"slices"
	"time"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/wire"
)

const (
	alertEndsSoon = "EffectdEndsSoon"

	day = 24 * time.Hour
	// maxNotice is the longest time by which a warning precedes an end.
	maxNotice = 14 * day
	// maxListedEnds is the number of ends of one kind that a status lists.
	maxListedEnds = 3
	// maxNotifiedEnds is the number of ends of one kind that get a notification of their own.
	maxNotifiedEnds = 10
)

// An end is a foreseeable time at which something stops work. The dates, warnings and metrics of
// all ends come from [View.ends] (invariant O6).
type end struct {
	kind, name string
	tenant     events.Tenant
	at         events.Instant // in ledger time
	notice     time.Duration  // how long before `at` the warning begins
	isEstimate bool
	// episode is set if the warning is notified only once. See [Notice.Episode].
	episode events.Instant
	// describe returns a summary, and the warning unless none is planned. A ledger can have thousands
	// of ends, so it is called only for those that are reported.
	describe func() (summary string, warning *Finding)
}

// noticeFor returns the last tenth of a life, up to [maxNotice].
func noticeFor(life time.Duration) time.Duration { return min(life/10, maxNotice) }

// ends returns every end that the reader may see.
func (v *View) ends(r Reader) []end { return append(v.nodeEnds(), v.ledgerEnds(r)...) }

// nodeEnds returns the ends that only this node can observe.
func (v *View) nodeEnds() []end { return append(v.certificateEnds(), v.spaceEnds()...) }

func (v *View) ledgerEnds(r Reader) []end {
	return slices.Concat(v.taskEnds(r), v.userEnds(r), v.tokenEnds(r), v.resubmissionEnds(r))
}

func sortByTime(all []end) []end {
	slices.SortStableFunc(all, func(a, b end) int { return cmp.Compare(a.at, b.at) })
	return all
}

// endFindings returns the warnings that are due, the most urgent first.
func (v *View) endFindings(ends []end) (all []Finding) {
	count := map[string]int{}
	for _, e := range sortByTime(slices.DeleteFunc(ends, func(e end) bool { return e.at.Sub(v.Now) > e.notice })) {
		_, f := e.describe()
		if f == nil {
			continue
		}
		f.Tenant = e.tenant
		if f.Alert == alertEndsSoon {
			count[e.kind]++
			f.ID, f.endKind = e.kind+"_ends", e.kind
			v.completeNotice(f, e, count[e.kind])
		}
		all = append(all, *f)
	}
	return all
}

// newEndWarning returns the warning for a kind of end that has no alert of its own. Its text is also
// sent as a notification, so it must not contain an error's text.
func newEndWarning(title, summary, advice, remedy string) *Finding {
	f := &Finding{Alert: alertEndsSoon, Warning: true, Remedy: remedy, Notice: &Notice{On: home.NotifyAttention, Title: title, Path: "/"}}
	f.setMessage(summary, advice)
	return f
}

// completeNotice adds the text and the subject to the notice about the n-th end of a kind.
func (v *View) completeNotice(f *Finding, e end, n int) {
	if n > maxNotifiedEnds {
		f.Notice.Subject = f.ID
		f.Notice.Text = `More warnings of this kind are due. To see them, run "` + hint.New("doctor", "").String() + `".`
		return
	}
	f.Notice.Subject, f.Notice.Text = f.ID+" "+string(e.tenant)+"/"+e.name, "Node "+v.Node+" reports: "+f.Line()
	f.Notice.Episode = e.episode
	if !e.isEstimate && e.episode == 0 { // a renewed credential gets a new notification, but a revised estimate does not
		f.Notice.Subject += " " + formatTime(v.wallTime(e.at))
	}
}

// Ends returns the earliest ends of each kind that the reader may see, in the order of their times.
func (v *View) Ends(r Reader) (all []wire.End) {
	reading := *v
	reading.State = v.State.Reading()
	count := map[string]int{}
	for _, e := range sortByTime(reading.ends(r)) {
		count[e.kind]++
		if count[e.kind] > maxListedEnds {
			continue
		}
		summary, warning := e.describe()
		item := wire.End{Kind: e.kind, Name: e.name, Tenant: e.tenant, At: e.at, Estimated: e.isEstimate,
			Message: Finding{Tenant: e.tenant, Message: summary}.Line()}
		if warning != nil {
			item.WarnsFrom = e.at.Add(-e.notice)
		}
		all = append(all, item)
	}
	return all
}

// timeToEarliestEnds returns the time until the earliest end of each kind.
func (v *View) timeToEarliestEnds() map[string]time.Duration {
	earliest := map[string]time.Duration{}
	for _, e := range v.ends(Owner()) {
		if left, isKnown := earliest[e.kind]; !isKnown || e.at.Sub(v.Now) < left {
			earliest[e.kind] = e.at.Sub(v.Now)
		}
	}
	return earliest
}
