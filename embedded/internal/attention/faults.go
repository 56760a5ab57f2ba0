package attention

import (
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/wire"
)

// This file has the items for faults of the node, whose work cannot be counted.

const (
	causeCapacity                        = wire.AttentionCause(wire.CapacityExhausted)
	causeStoreFailed wire.AttentionCause = "store_failed"
)

var (
	seeUsage  = suggest("see what uses the ledger's capacity", hint.New("ledger usage", ""))
	seeStatus = suggest("see the cause and the next step", hint.New("ledger status", ""))
)

// FullStorage returns the item for storage that has no room for a new effect.
func FullStorage(since events.Instant, usage string) wire.AttentionItem {
	return describeFault(causeCapacity, since, "storage is full, so new effects can be refused", usage, seeUsage)
}

// FullQueue returns the item for a queue that has no room for a new request.
func FullQueue(since events.Instant, usage string) wire.AttentionItem {
	return describeFault(causeCapacity, since, "the queue is full, and refuses new requests", usage, seeStatus)
}

// FailedStore returns the item for a store that cannot record sends.
func FailedStore(since events.Instant, failure string) wire.AttentionItem {
	return describeFault(causeStoreFailed, since, "the store is failing, so admitted effects are not sent, and other items may be missing", failure, seeStatus)
}

// AwaitedBackup returns the item for sends that wait for a new generation of the backup.
func AwaitedBackup(since events.Instant) wire.AttentionItem {
	return describeFault(wire.AttentionStalled, since, "sends wait until the backup has a new generation",
		"they begin by themselves when that update ends, but admitted effects can expire before then", seeStatus)
}

// QueueOutage returns the item for a queue that is out of service. The detail and the repair may be empty.
func QueueOutage(since events.Instant, summary, detail string, repair wire.AttentionChoice) wire.AttentionItem {
	if repair.Command == "" {
		repair = seeStatus
	}
	return describeFault(wire.AttentionQueued, since, summary, detail, repair)
}

func describeFault(cause wire.AttentionCause, since events.Instant, summary, detail string, next choice) wire.AttentionItem {
	item := Item{AttentionItem: wire.AttentionItem{Cause: cause, Since: since, Summary: summary, Details: []string{detail},
		Choices: []choice{next}, Remedy: next.Command}}
	item.composeMessage()
	return item.AttentionItem
}
