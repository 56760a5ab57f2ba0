package monitor_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/operation"
	"github.com/effectd/effectd/aggregate/rehearsal"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// addToken adds a token that expires after the given time, or never for 0.
func (l *monitoredLedger) addToken(who aggregate.Caller, life time.Duration) (id string) {
	sha := events.DigestBytes(fmt.Append(nil, len(l.Entries)))
	token := events.Token{ID: events.TokenID(sha), SHA256: sha, User: who.Actor()}
	if life != 0 {
		token.ExpiresAt = l.At.Add(life)
	}
	user, _ := l.State.User(who.Actor())
	l.apply(aggregate.AddToken{Token: token, UserID: user.Identity()})
	return token.ID
}

func (l *monitoredLedger) setExpiry(who aggregate.Caller, life time.Duration) {
	users := slices.Clone(l.State.Users())
	users[slices.IndexFunc(users, func(u events.User) bool { return u.Tenant == who.Tenant && u.Principal == who.Principal })].ExpiresAt = l.At.Add(life)
	l.apply(aggregate.ChangeAccess{Users: users})
}

func findingIDs(v *monitor.View) (ids []string) {
	for _, f := range v.Findings(monitor.Owner()) {
		ids = append(ids, f.Name())
	}
	return ids
}

func TestTokenWarnsOnlyIfLongLivedAndInUse(t *testing.T) {
	for _, c := range []struct {
		life, usedAt, now time.Duration // usedAt is 0 if the token is not used
		warns             bool
	}{
		{30 * day, 26 * day, 27*day - time.Minute, false},
		{30 * day, 26 * day, 27*day + time.Minute, true},
		{30 * day, 21 * day, 28 * day, true},
		{30 * day, day, 28 * day, false},
		{30 * day, 0, 28 * day, false},
		{30 * day, 29 * day, 31 * day, false},
		{365 * day, 350 * day, 350 * day, false},
		{365 * day, 321 * day, 352 * day, true},
		{day, 23 * time.Hour, 23 * time.Hour, false},
		{25 * time.Hour, 23 * time.Hour, 23 * time.Hour, true},
	} {
		w := newMonitoredLedger(t)
		id := w.addToken(rehearsal.Producer, c.life)
		if c.usedAt != 0 {
			w.Credentials.RecordUse(id, w.At.Add(c.usedAt))
		}
		w.Tick(c.now)
		if got := findingIDs(w.view()); slices.Contains(got, "token_ends") != c.warns {
			t.Errorf("%+v: findings = %v", c, got)
		}
	}
}

func TestTokenWarnsUntilItsProgramHasSwitched(t *testing.T) {
	w := newMonitoredLedger(t)
	old, sibling := w.addToken(rehearsal.Stranger, 30*day), w.addToken(rehearsal.Stranger, 0)
	use := func(id string) { w.Tick(time.Minute); w.Credentials.RecordUse(id, w.At) }
	check := func(when string, want bool) {
		t.Helper()
		if got := findingIDs(w.view()); slices.Contains(got, "token_ends") != want {
			t.Errorf("%s: findings = %v, want a warning: %v", when, got, want)
		}
	}
	w.Tick(28 * day)
	use(old)
	if got, want := w.view().Findings(monitor.Owner())[0].Remedy, "effectd user token --expires 30d --tenant side producer"; got != want {
		t.Errorf("remedy = %q, want %q", got, want)
	}
	w.Tick(2 * time.Hour)
	use(sibling)
	check("another program uses its own token", true)
	renewed := w.addToken(rehearsal.Stranger, 30*day)
	check("the new token is not in use", true)
	use(renewed)
	check("the program has switched", false)
	use(old)
	use(renewed)
	check("one instance still has the old token", true)
	w.Tick(time.Hour)
	check("that instance has stopped", false)
}

func TestUserWarnsInLastTenthOfItsLatestTerm(t *testing.T) {
	w := newMonitoredLedger(t)
	check := func(after time.Duration, want bool) {
		t.Helper()
		w.Tick(after)
		if got := findingIDs(w.view()); slices.Contains(got, "user_ends") != want {
			t.Errorf("after another %s: findings = %v, want a warning: %v", after, got, want)
		}
	}
	w.setExpiry(rehearsal.Producer, 10*day)
	check(8*day, false)
	w.setExpiry(rehearsal.Other, 365*day) // the list repeats the producer's row
	check(day+time.Minute, true)
	w.setExpiry(rehearsal.Producer, 2*day)
	check(day, false)
	check(23*time.Hour, true)
	check(2*time.Hour, false)
}

// Dates are limited to the same readers as warnings (invariant O5).
func TestDatesStayInTheirTenant(t *testing.T) {
	w := newMonitoredLedger(t)
	w.setExpiry(rehearsal.Producer, 90*day)
	for life := range time.Duration(5) {
		w.addToken(rehearsal.Producer, (9-life)*day)
	}
	all := "token token token user"
	for who, want := range map[aggregate.Caller]string{rehearsal.Operator: all, rehearsal.Producer: all, rehearsal.Other: "", rehearsal.Foreman: "", rehearsal.Stranger: ""} {
		var kinds []string
		for _, e := range w.view().Ends(monitor.ReaderOf(w.State, who)) {
			if e.Kind != "task" {
				kinds = append(kinds, e.Kind)
			}
		}
		if got := strings.Join(kinds, " "); got != want {
			t.Errorf("%s sees %q, want %q", who.Actor(), got, want)
		}
	}
}

func TestManyEndsShareOneNotification(t *testing.T) {
	w := newMonitoredLedger(t)
	for range 50 {
		w.Credentials.RecordUse(w.addToken(rehearsal.Producer, 30*day), w.At.Add(28*day))
	}
	w.Tick(28 * day)
	subjects := map[string]bool{}
	for _, f := range w.view().Findings(monitor.Owner()) {
		subjects[f.Notice.Subject] = true
	}
	if len(subjects) != 11 {
		t.Errorf("50 tokens have %d notifications, want 10 and one for the rest", len(subjects))
	}
}

func TestCertificateWarnings(t *testing.T) {
	w := newMonitoredLedger(t)
	now, charge := w.At.Time(), rehearsal.Charge(1)
	named := *charge
	named.CredentialIdentity = "payments"
	client := func(c *operation.Contract) monitor.Certificate {
		return monitor.Certificate{Kind: monitor.ClientCertificate, Source: "CERT", KeySecret: "KEY", Contracts: []*operation.Contract{c}}
	}
	spare := client(charge)
	spare.Issuer, spare.IsSpare = "X1", true
	for _, c := range []struct {
		monitor.Certificate
		age, left time.Duration
		want      string // empty for no warning
	}{
		{client(charge), 80 * day, 10 * day, ""},
		{client(charge), 82 * day, 8 * day, "register a new version of operation charge with credential_identity"},
		{client(charge), 82 * day, -day, "in secret CERT expired at"},
		{client(charge), 82 * day, -day, "To avoid that at the next renewal, register"},
		{client(charge), 3000 * day, 15 * day, ""},
		{spare, 3000 * day, 15 * day, ""},
		{spare, 3000 * day, day, "verifies without it, so requests continue"},
		{spare, 3000 * day, -day, "verifies without it, so requests continue"},
		{spare, -day, 3000 * day, "is not valid before"},
		{client(&named), 3000 * day, 13 * day, "the permits of versions with credential_identity stay valid"},
		{client(rehearsal.Charge(7)), 82 * day, day, "only older versions use it, so retire them"},
		{monitor.Certificate{Kind: monitor.NATSCertificate, Source: "a.pem"}, 16 * time.Hour, 8 * time.Hour, ""},
		{monitor.Certificate{Kind: monitor.NATSCertificate, Source: "a.pem", Issuer: "R3"}, 23 * time.Hour, time.Hour, "the issuer R3 in the chain of the client certificate for NATS in a.pem"},
		{monitor.Certificate{Kind: monitor.ServedChain, Issuer: "R3"}, day, 13 * day, "the issuer R3 in the chain of this node's certificate"},
	} {
		v := w.view()
		c.NotBefore, c.NotAfter = now.Add(-c.age), now.Add(c.left)
		v.Certificates = []monitor.Certificate{c.Certificate}
		troubles, warnings := monitor.Lines(v.LocalFindings(), func(monitor.Finding) bool { return true })
		if got := strings.Join(warnings, "\n"); len(troubles) > 0 || !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s with %s left: troubles = %q, warnings = %q, want %q", c.Kind, c.left, troubles, got, c.want)
		}
	}
	v := w.view()
	v.Certificate = time.Date(9999, 12, 31, 23, 59, 59, 0, time.UTC)
	if got := v.Ends(monitor.Owner()); slices.ContainsFunc(got, func(e wire.End) bool { return e.Kind == "certificate" }) {
		t.Errorf("ends = %+v, want none for a certificate that never expires", got)
	}
}

func TestSilentLogNamesTheConnectError(t *testing.T) {
	v := newMonitoredLedger(t).view()
	v.LogSilent, v.ConnectError = time.Hour, errors.New("certificate has expired")
	troubles, _ := monitor.Lines(v.LocalFindings(), func(monitor.Finding) bool { return true })
	if got, want := strings.Join(troubles, "\n"), "the last attempt to connect failed (certificate has expired)"; !strings.Contains(got, want) {
		t.Errorf("troubles = %q, want %q", got, want)
	}
}

func TestArchiveIsRecommendedOnlyWhileItFits(t *testing.T) {
	const command = "effectd archive enable"
	soon := func(kind string) monitor.Forecast {
		return monitor.Forecast{Kind: kind, Left: day, Notice: 2 * day, Window: day}
	}
	later := monitor.Forecast{Kind: monitor.LogSpace, Left: 50 * day, Notice: 2 * day, Window: day}
	unfounded := monitor.Forecast{Kind: monitor.LogSpace, Left: 2000 * day, Notice: time.Minute, Window: time.Minute}
	for _, c := range []struct {
		space      monitor.Space
		logPercent int64
		want       string
		recommends bool
	}{
		{monitor.Space{ArchiveRoom: 1, Forecasts: []monitor.Forecast{later, soon(monitor.ArchiveSpace)}}, 50, "archive_space_ends", true},
		{monitor.Space{ArchiveRoom: 1, Forecasts: []monitor.Forecast{unfounded, soon(monitor.ArchiveSpace)}}, 50, "", false},
		{monitor.Space{ArchiveRoom: 1, Forecasts: []monitor.Forecast{soon(monitor.ArchiveSpace)}}, 50, "", false},
		{monitor.Space{ArchiveRoom: 1, Forecasts: []monitor.Forecast{soon(monitor.LogSpace)}}, 50, "log_space_ends", true},
		{monitor.Space{ArchiveRoom: -1, Forecasts: []monitor.Forecast{soon(monitor.LogSpace)}}, 50, "log_space_ends", false},
		{monitor.Space{IsArchivable: true, Forecasts: []monitor.Forecast{soon(monitor.LogSpace)}}, 50, "log_space_ends", false},
		{monitor.Space{ArchiveRoom: 1, Forecasts: []monitor.Forecast{soon(monitor.LogSpace)}}, 90, "near_limit", true},
		{monitor.Space{ArchiveRoom: -1, Forecasts: []monitor.Forecast{soon(monitor.LogSpace)}}, 90, "near_limit", false},
	} {
		v := newMonitoredLedger(t).view()
		v.Space, v.Limits = c.space, []monitor.Limit{{Name: "log_bytes", Used: c.logPercent, Bound: 100}}
		v.Space.ArchiveCommand = command
		got, text := strings.Join(findingIDs(v), " "), joinLines(v.Findings(monitor.Owner()))
		if got != c.want || strings.Contains(text, command) != c.recommends || got != "" && !strings.Contains(text, "at about") {
			t.Errorf("%+v: findings = %q: %s", c, got, text)
		}
	}
}

func TestRefusingLogHasARemedyAndNoDate(t *testing.T) {
	var refusals monitor.Refusals
	refusals.Full("charge", wire.NewError(wire.CapacityExhausted, "the log is full"))
	v := newMonitoredLedger(t).view()
	v.Space = monitor.Space{IsArchivable: true, Forecasts: []monitor.Forecast{{Kind: monitor.LogSpace, Left: time.Second, Window: time.Minute}}}
	v.Limits, v.Problems = []monitor.Limit{{Name: "log_bytes", Used: 99, Bound: 100}}, refusals.Problems()
	if text := joinLines(v.Findings(monitor.Owner())); strings.Contains(text, "at about") || !strings.Contains(text, "effectd archive run --keep") {
		t.Errorf("findings = %s, want archive run and no date", text)
	}
}

func TestSecondsOfGrowthGiveNoDistantDate(t *testing.T) {
	for f, want := range map[monitor.Forecast]bool{
		{Left: 300 * day, Window: 20 * time.Second}: false,
		{Left: time.Hour, Window: 20 * time.Second}: true,
		{Left: 300 * day, Window: time.Minute}:      true,
	} {
		f.Kind = monitor.DiskSpace
		v := newMonitoredLedger(t).view()
		v.Space.Forecasts = []monitor.Forecast{f}
		if got := slices.ContainsFunc(v.Ends(monitor.Owner()), func(e wire.End) bool { return e.Estimated }); got != want {
			t.Errorf("%+v has a date: %v, want %v", f, got, want)
		}
	}
}
