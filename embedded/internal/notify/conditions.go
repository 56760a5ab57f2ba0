package notify

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/go-json-experiment/json"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/events/atomicfile"
	"github.com/effectd/effectd/events/wait"
)

const (
	// time between reminders about an ongoing condition (invariant N2)
	repeatInterval = 24 * time.Hour
	// notifyFailing is the kind of notice that reports a failing operation. These notices are sent
	// whenever "unknown" notifications are enabled.
	notifyFailing = "failing"
)

// notificationHistory maps each condition to the time of its last notification.
type notificationHistory map[string]time.Time

func readNotificationHistory(file string) (notificationHistory, error) {
	t := notificationHistory{}
	text, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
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

// Conditions sends notifications about ongoing conditions until ctx is canceled. Every node reports
// an untrusted ledger. Only the leader reports budgets and failing operations.
func (n *Notifier) Conditions(ctx context.Context) {
	notified, err := readNotificationHistory(n.File)
	if err != nil {
		n.Logger.Warn("cannot read the notification history; notifications may be repeated", "error", err)
		notified = notificationHistory{}
	}
	for ; ctx.Err() == nil; wait.For(ctx, pollInterval) {
		changed := false
		for key, notice := range n.currentConditions() {
			if time.Since(notified[key]) < repeatInterval {
				continue
			}
			if n.post(ctx, notice) != nil {
				continue
			}
			notified[key], changed = time.Now(), true
		}
		if changed {
			maps.DeleteFunc(notified, func(_ string, at time.Time) bool { return time.Since(at) >= repeatInterval })
			if err := notified.write(n.File); err != nil {
				n.Logger.Warn("cannot save the notification history; notifications may be repeated after a restart", "error", err)
			}
		}
	}
}

// isNearlySpent reports whether at most a tenth of a budget is left.
func isNearlySpent(used, budget int64) bool { return budget-used <= budget/10 }

// currentConditions returns a notice for each ongoing condition, keyed by a stable identifier.
func (n *Notifier) currentConditions() map[string]*Notice {
	all := map[string]*Notice{}
	if why := n.Distrusted(); why != "" && slices.Contains(n.On, home.NotifyDistrust) {
		all[home.NotifyDistrust] = &Notice{On: home.NotifyDistrust, Title: "The ledger is not trusted", Text: "The ledger has stopped writing to the log and sending effects: " + why, Link: n.Link("/"), At: n.Now()}
		return all
	}
	if n.Leads() && slices.Contains(n.On, home.NotifyUnknown) {
		// Leave out the failure's details, because they might contain a resource name (invariant
		// N3).
		for _, f := range monitor.Failing(n.State(), n.Now()) {
			since := f.Since.Time().Format("2006-01-02 15:04 UTC")
			sends := fmt.Sprintf("The last %d sends of %s (since %s) did not receive a usable response.", f.Sends, f.Operation, since)
			if f.Sends == 1 {
				sends = fmt.Sprintf("The last send of %s, at %s, did not receive a usable response.", f.Operation, since)
			}
			all[fmt.Sprint(notifyFailing, " ", f.Operation, " ", f.Since.Time().UnixMilli())] = &Notice{On: notifyFailing, Title: "An operation is failing",
				Operation: f.Operation, At: n.Now(), Link: n.Link("/"),
				Text: sends + " To see the cause, run \"effectd ledger status\"."}
		}
	}
	if !n.Leads() || !slices.Contains(n.On, home.NotifyBudget) {
		return all
	}
	n.State().EachOpenTask(n.Now(), func(t *aggregate.Task) bool {
		for unit, a := range t.Accounts {
			if t.Parent != "" || a.Max == 0 || !isNearlySpent(a.Reserved+a.Spent, a.Max) {
				continue
			}
			task := string(t.Tenant) + "/" + string(t.ID)
			all[home.NotifyBudget+" "+task+" "+string(unit)] = &Notice{On: home.NotifyBudget, Title: "A budget is nearly spent", At: n.Now(), Link: n.Link("/tasks"),
				Text: fmt.Sprintf("Task %[3]s has %[4]d of %[1]d %[2]s left.", a.Max, unit, task, max(0, a.Max-a.Reserved-a.Spent))}
		}
		return true
	})
	return all
}
