// Package scheduler decides which of a dispatcher's admitted effects is sent next, and when. It
// performs no I/O of its own, and authorizes nothing: only a claim does.
//
// The dispatcher adds a [Ticket] for each effect, or a [Group] for many. The scheduler calls
// [Config.Start] when an effect gets a slot. The dispatcher then reports what it finds (the Mark and
// Delay methods), and returns the slot with [Scheduler.Remove] or [Scheduler.Requeue].
//
//	scheduler.go  the queue of each operation, and its slots
//	lane.go       the effects that share a route
//	fairqueue.go  the turns of tenants, principals and tasks within a lane
//	choice.go     the choice among lanes
//	ranges.go     a backlog that stays on disk
//	pacing.go     the settings of a version
//	rate.go       the operation's rate
//	resource.go   the rate and the slots of a resource
//	turn.go       the share of queries in those rates
//	handover.go   passing a slot on
//	service.go    what the responses to one version have shown
//	hold.go       the version's hold, which the log determines
//	probe.go      the choice of that hold's probes
//	scope.go      resources and tasks, which can be held apart from their version
//	health.go     their failures and holds
//	restore.go    the same for a new leader
//	standing.go   when their effects may start
//	aside.go      where those effects wait until then
//	reason.go     why an effect waits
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
//	D20 A held resource or task gets one test at a time. Only its own answer or a resume ends that.
//	    A resource is held after `hold_after` failed sends in a row.
//	D21 An effect that waits for its resource or task occupies no slot and delays no other. It costs
//	    at most the memory of a position, and a send costs no more than the logarithm of their number.
//	D23 A task is held after as many of its resources have failed in a row, if another task has been
//	    answered since. So neither an outage nor the only task begins such a hold.
//	D24 A new leader starts no paced effect before it has restored these holds. Each is then due for
//	    one test, and continues its delay.
//	D25 A version's probe prefers a task, and then a resource, that has not failed. The probes of a
//	    failing task do not delay the first probe of another.
package scheduler
