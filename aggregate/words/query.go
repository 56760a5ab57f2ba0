package words

import (
	"slices"
	"time"

	"github.com/effectd/effectd/events/wire"
)

// DescribeQueries returns the different reasons why the last queries did not settle some unknown effects, and
// the different waits for another query. The times of the outlooks must be those of the wall clock.
func DescribeQueries(outlooks []wire.QueryOutlook) (reasons, waits []string) {
	var merged []wire.QueryOutlook
	for _, o := range outlooks {
		if o.Why != "" && !slices.Contains(reasons, o.Why) {
			reasons = append(reasons, o.Why)
		}
		i := slices.IndexFunc(merged, func(m wire.QueryOutlook) bool { return isSameWait(m, o) })
		switch {
		case i < 0:
			merged = append(merged, o)
		case o.Automatic: // the node acts first at the earliest time
			merged[i].At = min(merged[i].At, o.At)
		default: // one query can settle all of them only from the latest time
			merged[i].At = max(merged[i].At, o.At)
		}
	}
	for _, o := range merged {
		if wait := describeWaitForQuery(o); wait != "" {
			waits = append(waits, wait)
		}
	}
	return reasons, waits
}

func isSameWait(a, b wire.QueryOutlook) bool {
	return a.Running == b.Running && a.Automatic == b.Automatic && a.Node == b.Node && a.At.IsZero() == b.At.IsZero()
}

func describeWaitForQuery(o wire.QueryOutlook) string {
	at := o.At.Time().Add(time.Second - 1).Format(time.RFC3339)
	restart := "start or restart the node " + o.Node + ", because no query proves an absence while its process may still be sending"
	const withoutNode = "; if that node is permanently lost, make sure that its machine is off, check the service's records, and settle the outcome"
	switch {
	case o.Running:
		return "wait for the reconciliation attempt that is running"
	case o.Automatic && o.Node != "" && o.At != 0:
		return "wait for the next automatic query, which is due at " + at + "; if that is early too, " + restart + withoutNode
	case o.Automatic && o.Node != "":
		return restart + "; the last automatic query waits for that" + withoutNode
	case o.Automatic:
		return "wait for the next automatic query, which is due at " + at
	case o.Node != "":
		return "if a query after the settling window is still early, " + restart + withoutNode
	case o.At != 0:
		return "wait until " + at + ", because the action can appear at the service until then"
	}
	return ""
}
