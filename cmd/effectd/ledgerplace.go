package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/effectd/effectd/aggregate/replay"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/embedded"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// ledgerPlaceCmd has a ledger go on where it is now. It shows the rules first: what was changed
// since the copy was taken is not in it.
type ledgerPlaceCmd struct {
	target
	Allow []string `placeholder:"OPERATION" help:"Take new effects of this operation, though its service may do again what is missing in the history. May be repeated."`
	Show  bool     `help:"Only show what would be confirmed."`
}

// confirmedPlace is what the command answers.
type confirmedPlace struct {
	embedded.ConfirmedPlace
	Confirmed bool              `json:"confirmed"`
	Position  events.Position   `json:"position"`
	Users     []events.User     `json:"users"`
	Policy    string            `json:"policy"`
	Tasks     []wire.TenantTask `json:"tasks"`

	allowed []string // operations that the command named
}

// Run implements the command.
func (c *ledgerPlaceCmd) Run(e *env) error {
	h, err := home.Open(c.Data, "")
	if err != nil {
		return err
	}
	from := source{target: c.target}
	now, damage, err := from.moment(e, "", "")
	if err != nil {
		return err
	}
	if damage != nil {
		return e.damaged(damage)
	}
	o := embedded.PlaceOptions{Data: c.Data, External: c.NATS != "" || h.Elsewhere(), Show: c.Show}
	node, err := connect.Node(h)
	if err == nil {
		o.Config, o.External = node.Config, node.External
	}
	for _, name := range c.Allow {
		o.Allow = append(o.Allow, events.OperationName(name))
	}
	shown, refusal := now.Show(replay.Part{})
	if refusal != nil {
		return refusal
	}
	r := confirmedPlace{Confirmed: !c.Show, Position: shown.Position, Users: shown.Users, Policy: shown.Policy.Policy, Tasks: shown.Tasks, allowed: c.Allow}
	if r.ConfirmedPlace, err = embedded.ConfirmPlace(o, now.State); err != nil {
		return err
	}
	e.show(&r, func(p *page) { placePage(p, &r, now.Time.Time()) })
	if c.Show {
		return nil
	}
	return e.placeTaken(h)
}

// placeTaken has the running node go on, and waits until it does.
func (e *env) placeTaken(h *home.Home) error {
	node, err := connect.Node(h)
	if err == nil {
		err = e.hangUp(h, node)
	}
	if errors.Is(err, connect.ErrNotRunning) {
		return nil
	}
	ctx, cancel := context.WithTimeout(e.ctx, reloadTime)
	defer cancel()
	for {
		if node, readErr := connect.Node(h); err == nil && readErr == nil && !node.Waits && (node.External || !h.Unsaid()) {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("the place is confirmed, and the running node does not go on yet; see its log: %w", errors.Join(ctx.Err(), err))
		case <-time.After(50 * time.Millisecond):
		}
		if err != nil { // it was starting
			if node, err = connect.Node(h); err == nil {
				err = e.hangUp(h, node)
			}
		}
	}
}

// placePage shows what the ledger knows, and what follows from what it does not.
func placePage(p *page, r *confirmedPlace, now time.Time) {
	p.field("place", r.Place)
	p.field("log ends", r.Position.String()+", "+now.UTC().Format(time.RFC3339))
	for i, u := range r.Users {
		p.row(map[bool]string{true: "users"}[i == 0], string(events.ActorOf(u.Tenant, u.Principal))+", "+string(u.Role))
	}
	for _, tenant := range tenantsOf(r.Tasks) {
		p.line("")
		if tenant.name != "main" {
			p.line("Tenant " + string(tenant.name))
		}
		treeRows(p, tenant.tasks, now)
	}
	p.line("")
	p.line("The policy:")
	for line := range strings.Lines(r.Policy) {
		if text := strings.TrimSpace(line); text != "" && !strings.HasPrefix(text, "//") {
			p.line("  " + strings.TrimRight(line, "\n"))
		}
	}
	p.line("")
	p.line("This is what the log knew at its end. What was changed since then has to be changed again.")
	if r.Reason != "" {
		p.line("Asked because " + r.Reason + ".")
	}
	if r.HistoryMissing {
		p.line("What was done since " + clockTime(r.Since) + " is not in the log. Ask the services what they did since then, and do not ask for it again.")
		p.line(count(r.Unknown, "effect was", "effects were") + " open, and may have been sent: unknown from now on, and never sent here.")
	}
	if r.HeadKey != "" {
		p.line("Signed heads have a new public key; give it to your witnesses and auditors, and to the ledger's other nodes the file keys/heads.key: " + r.HeadKey)
	}
	if len(r.Refused) > 0 {
		names := make([]string, len(r.Refused))
		for i, n := range r.Refused {
			names[i] = string(n)
		}
		p.line("No new effects, since the service may do the same again: " + strings.Join(names, ", ") + ". Allow one with --allow NAME.")
	}
	for _, name := range slices.Sorted(maps.Keys(r.Until)) {
		p.line("New effects until " + clockTime(r.Until[name]) + " only, since the service may have forgotten by then what it did: " + string(name) + ". Allow it beyond that with --allow " + string(name) + ".")
	}
	if len(r.allowed) > 0 {
		p.line("New effects as before, since you allow it: " + strings.Join(r.allowed, ", ") + ".")
	}
	if r.Confirmed {
		p.line("Confirmed: this ledger goes on here. No other copy of it may.")
	}
}
