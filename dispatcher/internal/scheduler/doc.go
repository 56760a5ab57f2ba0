// Package scheduler decides which of a dispatcher's admitted effects is sent next, and when. It
// performs no I/O of its own, and authorizes nothing: only a claim does.
//
// The dispatcher adds a [Ticket] for each effect, or a [Group] for many. The scheduler calls
// [Config.Start] when an effect gets a slot. The dispatcher then reports what it finds (the Mark and
// Delay methods), and returns the slot with [Scheduler.Remove] or [Scheduler.Requeue].
//
//	scheduler.go     the queue of each operation, and its slots
//	lane.go          the effects that share a route
//	fairqueue.go     the turns of tenants, principals and tasks within a lane
//	choice.go        the choice among lanes
//	ranges.go        a backlog that stays on disk
//	aside.go         the effects that wait for their resource
//	resource.go      when a resource is ready
//	resourcehold.go  the failures of a resource
//	service.go       what the responses to one version have shown
//	hold.go          the version's hold, which the log determines
//	pacing.go        the settings of a version
//	rate.go, turn.go the rate, and the share of queries in it
//	handover.go      passing a slot on
//	reason.go        why an effect waits
//
// The invariants share their numbers with those of package dispatcher:
//
//	D6  Each operation has its own concurrency slots, so a slow operation does not delay others.
//	    Slots are assigned round-robin among tenants, their principals, and those principals' tasks.
//	D11 Queries, polls and resubmissions share their operation's rate with its sends. While both
//	    are waiting, they take turns.
//	D12 While a version is held by `hold_after`, its effects stay admitted and cause no I/O,
//	    except for its probes.
//	D14 The ledger's own attempt waits for the delay that the log records. Meanwhile it occupies no
//	    slot, causes no I/O and delays no other effect.
//	D15 If an operation waits for its service, a task's effects start in the order of their admission,
//	    and with one slot a producer's. Those whose resource has just failed go behind the others.
//	D18 From log format 7, a version's hold, its failed resources and the delays that its responses
//	    request do not apply to other versions. Versions share only the rate and the slots.
//	D19 A lane holds a bounded number of effects, and ranges for the rest, which changes no order. An
//	    effect whose record cannot be read stays queued, and is never taken for done.
//	D20 After `hold_after` failed sends in a row, a resource gets one test at a time. Only its own
//	    answer or a resume ends that.
//	D21 An effect that waits for its resource occupies no slot and delays no other resource. It costs
//	    the memory of a position, and a send costs no more than the logarithm of their number.
package scheduler
