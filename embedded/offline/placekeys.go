package offline

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"

	"github.com/effectd/effectd/aggregate"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/embedded/internal/sentkeys"
	"github.com/effectd/effectd/events"
)

func (o PlaceOptions) changesKeys() bool { return o.AlreadySent != "" || len(o.NotSent) > 0 }

// planSentKeys returns the changes that the options make to the keys that were already sent.
// They follow the pending changes, which no node has logged yet.
func planSentKeys(o PlaceOptions, end *aggregate.State, pending []home.SentKeys, at events.Instant) (
	changes []home.SentKeys, summaries []sentkeys.Summary, alsoRemoved []string, err error,
) {
	assume := func(lists []home.SentKeys) {
		for _, list := range lists {
			end = end.AssumeSentKeys(aggregate.RecordAlreadySent(list), at)
		}
	}
	assume(pending)
	if o.AlreadySent != "" {
		if changes, summaries, err = readSentKeys(o, end, at); err != nil {
			return nil, nil, nil, err
		}
		assume(changes)
	}
	for _, name := range slices.Sorted(maps.Keys(o.NotSent)) {
		removals, others, err := sentkeys.Removal(o.NotSent[name], end, string(name), at)
		if err != nil {
			return nil, nil, nil, err
		}
		changes = append(changes, removals...)
		assume(removals)
		for _, key := range others {
			alsoRemoved = append(alsoRemoved, string(name)+"="+key)
		}
	}
	return changes, summaries, alsoRemoved, nil
}

// describeLists returns what the log records about the file that [planSentKeys] has read.
func describeLists(changes []home.SentKeys, summaries []sentkeys.Summary) (all []events.SentList) {
	for _, s := range summaries {
		if s.LacksIdempotencyKeys { // the gap may have sent a step with another business key
			continue
		}
		listed := changes[slices.IndexFunc(changes, func(k home.SentKeys) bool { return k.Operation == s.Operation })]
		all = append(all, events.SentList{Operation: s.Operation, HasBusinessKeys: len(listed.BusinessKeys) > 0 && !s.LacksBusinessKeys})
	}
	return all
}

func readSentKeys(o PlaceOptions, end *aggregate.State, at events.Instant) (lists []home.SentKeys, summaries []sentkeys.Summary, err error) {
	if len(o.Allow) == 0 {
		return nil, nil, errors.New("--already-sent requires --allow with the operation that the keys belong to")
	}
	saved, err := os.ReadFile(o.AlreadySent)
	if err != nil {
		return nil, nil, err
	}
	names := slices.Compact(slices.Sorted(slices.Values(o.Allow)))
	logged := end.ScanKeys(at, names...)
	for _, name := range names {
		list, summary, err := sentkeys.Read(saved, end, name, logged[name])
		if err = cmp.Or(end.Unread(), err); err != nil { // an unreadable record makes a known key look new
			return nil, nil, fmt.Errorf("%s: %w", o.AlreadySent, err)
		}
		if len(names) > 1 && len(list.BusinessKeys) > 0 {
			return nil, nil, fmt.Errorf("%s has business keys, which do not show the operation that they belong to; "+
				"run the command once for each operation, with one --allow and that operation's own file", o.AlreadySent)
		}
		if len(names) > 1 && summary.CallKeys > 0 {
			return nil, nil, fmt.Errorf("%s has the keys of calls, which do not show their operation; pass one --allow at a time", o.AlreadySent)
		}
		lists, summaries = append(lists, list), append(summaries, summary)
		for _, revealed := range logged[name].Revealed(list.IdempotencyKeys) {
			lists = append(lists, home.SentKeys(revealed))
		}
	}
	return lists, summaries, nil
}
