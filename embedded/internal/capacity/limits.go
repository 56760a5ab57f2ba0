package capacity

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/aggregate/ledger"
	"github.com/effectd/effectd/embedded/internal/monitor"
	"github.com/effectd/effectd/events"
)

// limitUsage returns the current usage of each limit in effectd.yaml that causes requests to
// be refused once it is reached.
//
// The limits on the feed and denial streams are left out, because those streams drop their oldest
// messages when they are full. The limit on in-flight requests is also left out, because it is
// reached only briefly; the refusals that it causes are counted instead.
func (c *Meter) limitUsage() []monitor.Limit {
	state := c.Ledger.State()
	bounds := state.Head().Limits
	const refused = "new effects are refused"
	all := []monitor.Limit{
		newLimit("effect_records", int64(state.EffectCount()), bounds.EffectRecords, refused),
		withReserve(newLimit("live_bytes", state.Held(), bounds.LiveBytes, refused), liveReserve(state)),
	}
	all = append(all, preparedLimits(state)...)
	if free := c.diskFree.Load(); free > 0 {
		all = append(all, monitor.Limit{Name: "disk_reserve", Used: int64(c.Config.DiskReserve), Bound: free, PerNode: true, Consequence: refused,
			Usage: fmt.Sprintf("%d MiB of disk space is free, and disk_reserve is %d MiB", free>>20, c.Config.DiskReserve>>20)})
	}
	if size := c.logSize.Load(); size != nil {
		kept := ledger.Kept(state)
		l := newLimit("log_bytes", size.used+kept, size.capacity, refused)
		l.Usage += fmt.Sprintf(" (%d of them are reserved until the open effects end)", kept)
		all = append(all, withReserve(l, logBytesPerEffect))
	}
	if c.Spool != nil {
		spool := newLimit("spool_bytes", c.Spool.Bytes(), int64(c.Config.SpoolBytes), "this node cannot send effects")
		spool.PerNode = true
		all = append(all, spool)
	}
	if b := c.aux.Load(); b != nil {
		all = append(all, b.limits...)
	}
	return all
}

// These constants are the number of bytes that must be free, in the log and in the live state, to
// admit one effect with a 1 KiB payload. Effects with larger payloads are refused sooner, and
// [monitor.Refusals] reports those refusals.
const (
	logBytesPerEffect  = 27 << 10
	liveBytesPerEffect = 22 << 10
)

// liveReserve returns the number of bytes of the `live_bytes` limit that are reserved and cannot be
// used by new effects.
func liveReserve(s *aggregate.State) int64 {
	return max(s.Head().Limits.LiveBytes/16, s.BacklogReserve()) + liveBytesPerEffect
}

// withReserve returns l with the reserved bytes counted as used, so that the reported usage reaches
// 100% exactly when the ledger starts refusing effects.
func withReserve(l monitor.Limit, bytes int64) monitor.Limit {
	l.Used += bytes
	l.Usage += fmt.Sprintf(", and a new effect requires %d bytes of free space", bytes)
	return l
}

func newLimit(name string, used, bound int64, stops string) monitor.Limit {
	return monitor.Limit{Name: name, Used: used, Bound: bound, Consequence: stops, Usage: fmt.Sprintf("%d of %d %s are in use", used, bound, name)}
}

// preparedLimits returns each user's count of effects that have not been admitted yet. The first
// item belongs to no user, so that the limit's metric always exists.
func preparedLimits(s *aggregate.State) []monitor.Limit {
	const name = "prepared_per_principal"
	of, bound := map[aggregate.Caller]int64{}, s.Head().Limits.PreparedPerPrincipal
	s.EachTotal(func(t *aggregate.Total) bool {
		if n := t.Prepared + t.Permitted; n > 0 {
			of[aggregate.Caller{Tenant: t.Tenant, Principal: t.Principal}] += n
		}
		return true
	})
	all := []monitor.Limit{{Name: name, Bound: bound}}
	for who, n := range of {
		l := newLimit(name, n, bound, "a user cannot prepare new effects that have to wait")
		l.User, l.Usage = who, l.Usage+" by "+string(who.Principal)
		all = append(all, l)
	}
	return sortByUser(all)
}

func sortByUser(all []monitor.Limit) []monitor.Limit {
	slices.SortFunc(all, func(a, b monitor.Limit) int {
		return cmp.Or(cmp.Compare(a.User.Tenant, b.User.Tenant), cmp.Compare(a.User.Principal, b.User.Principal))
	})
	return all
}

// lowStorageRatio is below 1, because a large request is refused before the storage is completely full.
const lowStorageRatio = 0.9

// describeStorageAbove describes the limits on new effects of which at least the given part is in use.
func (c *Meter) describeStorageAbove(ratio float64) string {
	var all []string
	for _, l := range c.limitUsage() {
		if l.IsStorage() && l.Ratio() >= ratio {
			all = append(all, l.Usage)
		}
	}
	return strings.Join(all, "; ")
}

// DescribeLowStorage describes the storage that is full or nearly full, or returns "".
func (c *Meter) DescribeLowStorage() string { return c.describeStorageAbove(lowStorageRatio) }

// DescribeFullStorage describes the storage that has no room for a new effect, or returns "". A store
// can refuse requests without being completely full.
func (c *Meter) DescribeFullStorage() string {
	causes := c.Monitor.Refusals.FullCauses()
	if len(causes) == 0 && c.describeStorageAbove(1) == "" {
		return ""
	}
	usage := c.DescribeLowStorage() // one full store hides the refusals of another
	if len(causes) == 0 {
		return usage
	}
	if usage != "" {
		causes = append(causes, usage)
	}
	return "a recent request was refused: " + strings.Join(causes, "; ")
}

// DescribeFullQueue describes the limits of the queue that now refuse a tenant's requests, or returns "".
func (c *Meter) DescribeFullQueue(tenant events.Tenant) string {
	var all []string
	for _, l := range c.limitUsage() {
		if l.Name == "request_bytes" && l.Ratio() >= 1 && cmp.Or(l.User.Tenant, tenant) == tenant {
			all = append(all, l.Usage)
		}
	}
	return strings.Join(all, "; ")
}
