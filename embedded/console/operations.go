package console

import (
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/wire"
)

// operationsPage lists the current contracts.
type operationsPage struct {
	Items []operationRow
}

type operationRow struct {
	wire.Operation
	Failing *monitor.Failure
	Recent  tally
}

// Guarantees returns the sorted names of the contract's guarantees.
func (o operationRow) Guarantees() (all []string) {
	for name, has := range o.Supports {
		if has {
			all = append(all, name)
		}
	}
	slices.Sort(all)
	return all
}

// A tally counts effects by outcome.
type tally struct {
	Good, Bad, Unknown, NoEffect, Open int64
}

func (t *tally) add(x *wire.Effect) {
	switch badgeOf(x).Kind {
	case "good":
		t.Good++
	case "bad":
		t.Bad++
	case "unknown":
		t.Unknown++
	case "over":
		t.NoEffect++
	default:
		t.Open++
	}
}

// All returns the total count.
func (t tally) All() int64 { return t.Good + t.Bad + t.Unknown + t.NoEffect + t.Open }

// Parts returns the consecutive segments of a stacked bar of width 100.
func (t tally) Parts() (all []part) {
	from := 0.0
	for _, p := range []struct {
		kind string
		n    int64
	}{{"good", t.Good}, {"open", t.Open}, {"over", t.NoEffect}, {"bad", t.Bad}, {"unknown", t.Unknown}} {
		if p.n > 0 {
			width := 100 * float64(p.n) / float64(t.All())
			all = append(all, part{p.kind, from, width, p.n})
			from += width
		}
	}
	return all
}

type part struct {
	Kind        string
	From, Width float64
	Count       int64
}

// recentEffects is the number of effects that the statistics cover.
const recentEffects = 500

// operations lists the contracts with the outcomes of their recent effects.
func (v *visit) operations() {
	failing := map[events.OperationName]*monitor.Failure{}
	if v.past == nil {
		for _, f := range v.node.Health().Failing {
			failing[f.Operation] = &f
		}
	}
	tallies := map[events.OperationName]*tally{}
	list, refusal := v.list(wire.ListRequest{Limit: recentEffects})
	if refusal != nil {
		list = &wire.List[*wire.Effect]{} // a role that cannot list effects can still see contracts
	}
	for _, x := range list.Items {
		if tallies[x.Operation] == nil {
			tallies[x.Operation] = &tally{}
		}
		tallies[x.Operation].add(x)
	}
	body := operationsPage{}
	s := v.state()
	for _, o := range latestVersions(s.Operations()) {
		row := operationRow{Operation: s.OperationView(o), Failing: failing[o.Contract.Name]}
		if t := tallies[o.Contract.Name]; t != nil {
			row.Recent = *t
		}
		body.Items = append(body.Items, row)
	}
	v.show("operations", page{Title: "Operations", Here: "/operations", Live: true, Body: body})
}

// latestVersions returns the latest version of each contract.
func latestVersions(all []*aggregate.Operation) (out []*aggregate.Operation) {
	for _, o := range all {
		if n := len(out); n > 0 && out[n-1].Contract.Name == o.Contract.Name {
			if o.Contract.Version > out[n-1].Contract.Version {
				out[n-1] = o
			}
			continue
		}
		out = append(out, o)
	}
	return out
}

// operationPage shows one contract and the outcomes of its recent effects.
type operationPage struct {
	operationRow
	Text     string
	MaxSends int // maximum concurrent sends
	Sending  int64
	Columns  []column // outcomes over time
	From     events.Instant
	Median   time.Duration // median duration
	P90      time.Duration // 90th percentile duration
}

// A column is one time bucket of the chart.
type column struct {
	X    int
	Bars []part // stacked from the bottom, on a scale of 100
	tally
}

// Left returns the column's x coordinate.
func (c column) Left() int { return 10 * c.X }

// columns is the number of time buckets in the chart.
const columns = 48

// operation serves the page of one contract.
func (v *visit) operation() {
	s, name := v.state(), events.OperationName(v.r.PathValue("name"))
	all := latestVersions(s.Operations())
	i := slices.IndexFunc(all, func(o *aggregate.Operation) bool { return o.Contract.Name == name })
	if i < 0 {
		v.refuse(wire.FieldError(wire.UnknownOperation, "operation", "no such operation"))
		return
	}
	o := all[i]
	body := operationPage{operationRow: operationRow{Operation: s.OperationView(o)}, Text: o.Contract.Text, MaxSends: o.Contract.Concurrency}
	list, refusal := v.list(wire.ListRequest{Operation: name, Limit: recentEffects})
	if refusal == nil {
		body.summarize(list.Items, v.now())
	}
	v.show("operation", page{Title: string(name), Here: "/operations", Live: true, Body: body})
}

// summarize buckets effects by creation time and computes their duration percentiles.
func (p *operationPage) summarize(items []*wire.Effect, now events.Instant) {
	if len(items) == 0 {
		return
	}
	p.From = items[len(items)-1].CreatedAt
	span := max(now.Sub(p.From), time.Second)
	p.Columns = make([]column, columns)
	var durations []time.Duration
	highest := int64(1)
	for _, x := range items {
		p.Recent.add(x)
		if x.State == wire.StateDispatched {
			p.Sending++
		}
		if x.State == wire.StateSettled && x.Receipt != nil {
			durations = append(durations, x.UpdatedAt.Sub(x.Receipt.CommittedAt))
		}
		c := &p.Columns[min(columns-1, int(float64(columns)*float64(x.CreatedAt.Sub(p.From))/float64(span)))]
		c.add(x)
		highest = max(highest, c.All())
	}
	for i := range p.Columns {
		c := &p.Columns[i]
		c.X = i
		for _, part := range c.Parts() {
			scale := float64(c.All()) / float64(highest)
			part.From, part.Width = 100-(part.From+part.Width)*scale, part.Width*scale
			c.Bars = append(c.Bars, part)
		}
	}
	if slices.Sort(durations); len(durations) > 0 {
		p.Median, p.P90 = durations[len(durations)/2], durations[len(durations)*9/10]
	}
}
