package events

import (
	"regexp"
	"strconv"
)

// This file defines what log format 7 records about a call, which is an effect that its producer performs.

// A Process is the process that performs a call, as its producer states it. Nothing authenticates it.
type Process struct {
	Host string `json:"host"` // the name of the machine or container
	PID  int64  `json:"pid"`  // the process ID on that host
}

var processPattern = regexp.MustCompile(`^([1-9][0-9]{0,9})@([A-Za-z0-9._-]{1,253})$`)

// ParseProcess parses "PID@HOST". It returns nil for any other text.
func ParseProcess(text string) *Process {
	parts := processPattern.FindStringSubmatch(text)
	if parts == nil {
		return nil
	}
	pid, _ := strconv.ParseInt(parts[1], 10, 64) // ten digits always fit
	return &Process{Host: parts[2], PID: pid}
}

// String returns the text that [ParseProcess] parses.
func (p Process) String() string { return strconv.FormatInt(p.PID, 10) + "@" + p.Host }

// Ending is a producer's statement about a call that has ended without a proven outcome.
type Ending string

// Values of [Ending]. A producer that does not tell the two apart states neither.
const (
	// EndingComplete means that the function has ended, and that nothing it started is known to continue.
	EndingComplete Ending = "complete"
	// EndingAbandoned means that the work may continue, as after a cancellation.
	EndingAbandoned Ending = "abandoned"
)

// CallEnded records that a producer has reported the end of a call that was already unknown. The outcome stays
// unknown. Added in log format 7.
type CallEnded struct {
	Ending Ending `json:"ending,omitzero"` // how the call has ended, if its producer has stated that
}

func (CallEnded) Type() Type { return TypeCallEnded }
func (CallEnded) isData()    {}
