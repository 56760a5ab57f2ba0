package projector

import (
	wire "github.com/effectd/effectd/events/wire"
)

type Standing struct {
	Trusted      bool
	Reason       string
	ClockTrusted bool
	Dispatching  bool
	Node         string
	Program      string
	Standby      bool
	Troubles     string
	Warnings     string
	LogBytes     int64
	Intake       wire.Intake
	Heads        wire.Heads
	Feed         wire.Feed
}
