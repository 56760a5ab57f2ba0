package scheduler

import "time"

// A Pacing determines when the effects of one operation version may start.
type Pacing struct {
	Settings
	Hold Hold
	// AwaitsRestore keeps the effects from starting until [Scheduler.Restore] has been called.
	AwaitsRestore bool
}

// Settings is the part of a [Pacing] that does not change with the results of sends.
type Settings struct {
	IsPaced         bool          // see [aggregate.Pacing]
	Interval        time.Duration // minimum time between sends; zero if there is no rate limit
	PerResource     ResourceLimits
	HoldAfter       int // for each resource and task
	WaitsForService bool
	ServiceID       ServiceID
}

// ResourceLimits is an operation's `per_resource`. A zero interval or number of slots sets no limit.
type ResourceLimits struct {
	IsSet    bool
	Interval time.Duration
	Slots    int
}
