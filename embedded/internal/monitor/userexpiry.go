package monitor

import (
	"fmt"
	"slices"
	"time"

	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
)

const (
	// assumedLife is the life of a user or token whose entry this node has not read, for example
	// because 0.8.0 has archived it. It gives the longest notice.
	assumedLife = 10 * maxNotice
	// A token is in use if it was used within a quarter of its life, within these bounds, which cover
	// a weekly and a monthly job.
	minUseWindow, maxUseWindow = 8 * day, 35 * day
	// switchTime is how long a token must have been idle to count as replaced, if its use overlapped
	// with that of its successor.
	switchTime = time.Hour
	// maxSharedUses limits the uses of tokens that a node reports to the others.
	maxSharedUses = 256
)

// lifeOf returns the time from when a user's or token's expiry was set until that expiry.
func (v *View) lifeOf(key string, expiry events.Instant) time.Duration {
	if issued, _ := v.Credentials.lookup(key); issued != 0 {
		return expiry.Sub(issued)
	}
	return assumedLife
}

// userEnds omits the users that have expired, because a temporary user is meant to.
func (v *View) userEnds(r Reader) (all []end) {
	for _, u := range v.State.Users() {
		at := u.ExpiresAt.Add(v.State.Head().Clock.Offset())
		if u.ExpiresAt == 0 || at <= v.Now || !r.maySeeUser(u) {
			continue
		}
		all = append(all, end{kind: "user", name: string(u.Principal), tenant: u.Tenant, at: at, notice: noticeFor(v.lifeOf(userKey(u), at)),
			describe: func() (string, *Finding) {
				apply := applyCommand.String()
				summary := fmt.Sprintf("user %s expires at %s", u.Principal, formatTime(u.ExpiresAt.Time()))
				return summary, newEndWarning("A user expires soon", summary+"; its requests are then refused, and its waiting effects are not sent",
					"if it is still needed, set a later expires_at in users.yaml, and run "+apply, apply)
			}})
	}
	return all
}

// A token is a valid bearer token with its times, all in ledger time.
type token struct {
	id                   string
	user                 events.User
	issued, used, expiry events.Instant // zero if unknown, or never
}

// tokensByUser returns the valid tokens of each user that has any.
func (v *View) tokensByUser() (all [][]token) {
	var previous events.Actor
	for _, t := range v.State.Tokens() { // sorted by user
		user, refusal := v.State.Bearer(t.SHA256, v.Now)
		if refusal != nil {
			continue
		}
		if t.User != previous {
			all, previous = append(all, nil), t.User
		}
		next := token{id: t.ID, user: user}
		next.issued, next.used = v.Credentials.lookup(t.ID)
		if t.ExpiresAt != 0 {
			next.expiry = t.ExpiresAt.Add(v.State.Head().Clock.Offset())
		}
		all[len(all)-1] = append(all[len(all)-1], next)
	}
	return all
}

func (v *View) tokenEnds(r Reader) (all []end) {
	for _, tokens := range v.tokensByUser() {
		for _, t := range tokens {
			if t.expiry == 0 || !r.maySeeUser(t.user) {
				continue
			}
			all = append(all, end{kind: "token", name: t.id, tenant: t.user.Tenant, at: t.expiry, notice: noticeFor(v.lifeOf(t.id, t.expiry)),
				describe: func() (string, *Finding) { return v.describeToken(t, tokens) }})
		}
	}
	return all
}

// describeToken plans no warning for a short-lived token, because a program renews those.
func (v *View) describeToken(t token, siblings []token) (string, *Finding) {
	summary := fmt.Sprintf("token %s of user %s expires at %s", t.id, t.user.Principal, formatTime(v.wallTime(t.expiry)))
	life := v.lifeOf(t.id, t.expiry)
	isInUse := v.Now.Sub(t.used) <= min(max(life/4, minUseWindow), maxUseWindow)
	isSuccessor := func(next token) bool { return next.replaces(t, life, v.Now) }
	if life <= day || !isInUse || slices.ContainsFunc(siblings, isSuccessor) {
		return summary, nil
	}
	command := hint.New("user token", "--expires %sd", int64((life+day/2)/day))
	if t.user.Tenant != home.DefaultTenant {
		command = command.With("--tenant %s", t.user.Tenant)
	}
	issue := command.With("%s", t.user.Principal).String()
	return summary, newEndWarning("A token expires soon", summary+"; it was last used at "+formatTime(v.wallTime(t.used))+", and its requests are then refused",
		"give its program a new token, which you get by running "+issue, issue)
}

// replaces reports whether the program that used an older token appears to have switched to t. A
// token from the first half of the older one's life is taken to belong to another program. The
// program has switched if it used t last, unless it has used the older token both since t was added
// and within [switchTime].
func (t token) replaces(older token, life time.Duration, now events.Instant) bool {
	isRenewal := (t.expiry == 0 || t.expiry > older.expiry) && t.issued > older.expiry.Add(-life/2)
	return isRenewal && t.used > older.used && (older.used < t.issued || now.Sub(older.used) > switchTime)
}

// TokenUses returns the uses that other nodes need for their warnings, which are those of the users
// that have a token near its end.
func (v *View) TokenUses() map[string]events.Instant {
	isNearEnd := func(t token) bool {
		life := v.lifeOf(t.id, t.expiry)
		return t.expiry != 0 && life > day && t.expiry.Sub(v.Now) <= noticeFor(life)
	}
	uses := map[string]events.Instant{}
	for _, tokens := range v.tokensByUser() {
		if !slices.ContainsFunc(tokens, isNearEnd) {
			continue
		}
		for _, t := range tokens {
			if t.used != 0 && len(uses) < maxSharedUses {
				uses[t.id] = t.used
			}
		}
	}
	return uses
}
