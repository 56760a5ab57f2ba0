package notify

import (
	"cmp"
	"context"
	"encoding/json/v2"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/attention"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/atomicfile"
	"github.com/effectd/effectd/events/base/wait"
)

// repeatInterval is the time between reminders about an ongoing condition (invariant N2).
const repeatInterval = 24 * time.Hour

// notificationHistory maps each condition to the time of its last notification.
type notificationHistory map[string]time.Time

func readNotificationHistory(file string) (notificationHistory, error) {
	t := notificationHistory{}
	text, err := os.ReadFile(file)
	if errors.Is(err, os.ErrNotExist) {
		return t, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &t)
	}
	return t, err
}

func (n notificationHistory) write(file string) error {
	text, err := json.Marshal(n, json.Deterministic(true))
	if err != nil {
		return err
	}
	return atomicfile.Write(file, text, 0o600)
}

func (n *subscriber) reportConditions(ctx context.Context) {
	if n.Groups != "" {
		return
	}
	file := filepath.Join(n.Dir, "notified"+n.suffix+".json")
	notified, err := readNotificationHistory(file)
	if err != nil {
		n.Logger.Warn("cannot read the notification history; notifications may be repeated", "error", err)
		notified = notificationHistory{}
	}
	drops := &dropReporter{notice: n.noticeForDropped, post: n.post, bursts: map[events.Tenant]*dropBurst{}}
	conditions := &conditionReporter{post: n.post}
	for ; ctx.Err() == nil; wait.For(ctx, pollInterval) {
		changed := drops.poll(ctx, n.droppedTotals(), notified)
		if conditions.poll(ctx, n.currentConditions(), notified) || changed {
			maps.DeleteFunc(notified, isOutdated)
			if err := notified.write(file); err != nil {
				n.Logger.Warn("cannot save the notification history; notifications may be repeated after a restart", "error", err)
			}
		}
	}
}

// A condition is something that is reported for as long as it lasts.
type condition struct {
	notice *Notice
	key    string        // a stable identifier
	after  time.Duration // how long it must have been seen
	every  time.Duration
	// outage is a second key, shared by the symptoms of one operation's outage, of which one is reported.
	outage string
	// episode is set if the condition is reported only once. See [monitor.Notice.Episode].
	episode events.Instant
}

// onceKeyPrefix begins the keys of the conditions that are reported only once. Their entries in the history
// are in ledger time, and are never forgotten.
const onceKeyPrefix = "once "

func (c condition) isReported(notified notificationHistory) bool {
	if c.episode != 0 {
		return !notified[c.key].Before(c.episode.Time())
	}
	return time.Since(notified[c.key]) < c.every || time.Since(notified[c.outage]) < c.every
}

// outageGap is how long an outage must have been over before the next one counts as new.
const outageGap = time.Minute

// A conditionReporter posts the conditions that are due to one receiver.
type conditionReporter struct {
	post      func(context.Context, *Notice) error
	firstSeen map[string]time.Time // for the current conditions
	lastSeen  map[string]time.Time // for each outage
}

// poll posts the conditions that are due, and reports whether it has changed the history.
func (r *conditionReporter) poll(ctx context.Context, current []condition, notified notificationHistory) (changed bool) {
	earlier := r.firstSeen
	r.firstSeen = map[string]time.Time{}
	r.forgetEndedOutages(current, notified)
	for _, c := range current {
		r.firstSeen[c.key] = cmp.Or(earlier[c.key], time.Now())
		if time.Since(r.firstSeen[c.key]) < c.after || c.isReported(notified) || r.post(ctx, c.notice) != nil {
			continue
		}
		notified[c.key], changed = time.Now(), true
		if c.episode != 0 {
			notified[c.key] = max(c.notice.At, c.episode).Time()
		}
		if c.outage != "" {
			notified[c.outage] = time.Now()
		}
	}
	return changed
}

func (r *conditionReporter) forgetEndedOutages(current []condition, notified notificationHistory) {
	previous := r.lastSeen
	r.lastSeen = map[string]time.Time{}
	for _, c := range current {
		r.lastSeen[c.outage] = time.Now()
	}
	for key := range notified {
		if !strings.HasPrefix(key, outageKeyPrefix) {
			continue
		}
		r.lastSeen[key] = cmp.Or(r.lastSeen[key], previous[key], time.Now())
		if time.Since(r.lastSeen[key]) >= outageGap {
			delete(notified, key)
		}
	}
}

// currentConditions returns the conditions that this node has to report to the receiver.
func (n *subscriber) currentConditions() (all []condition) {
	v, wantsRest := n.View(), n.isEnabled(home.NotifyAttention)
	if !wantsRest {
		v.FindAttention = nil
	}
	findings := v.LocalFindings()
	if v.Leads && v.Distrusted == "" {
		var items []attention.Item
		findings, items = v.Assess(monitor.Owner())
		all = append(n.itemConditions(&v, items, findings), n.absenceConditions(&v)...)
	}
	for _, f := range findings {
		var c condition
		switch own := f.Notice; {
		case mayBeBrief(&v, f) && v.Now.Sub(f.Failure.Since) < aggregate.AttentionGrace:
			continue
		case own != nil && n.isEnabled(own.On):
			c = condition{key: strings.TrimSpace(own.On + " " + own.Subject), every: repeatInterval,
				notice: &Notice{On: own.On, Title: own.Title, Text: own.Text, Operation: own.Operation, Link: n.Link(own.Path), At: v.Now}}
			if own.Episode != 0 {
				c.key, c.episode = onceKeyPrefix+c.key, own.Episode
			}
		case wantsRest && !n.isFindingReported(&v, f):
			c = n.findingCondition(&v, f)
		default:
			continue
		}
		if f.Failure != nil && wantsRest && !n.isFailureReportedAtOnce(&v, f) {
			c.outage = outageKeyPrefix + string(f.Failure.Operation)
		}
		all = append(all, c)
	}
	return all
}
