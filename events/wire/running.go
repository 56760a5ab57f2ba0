package wire

import (
	"strconv"
)

// DescribeRunning returns a predicate such as "may still be running in process 4242 on web-3" for a call
// that has not reported its end, and otherwise "".
func (e *Effect) DescribeRunning() string {
	switch {
	case !e.MayBeRunning:
		return ""
	case e.Process == nil:
		return "may still be running"
	}
	return "may still be running in process " + strconv.FormatInt(e.Process.PID, 10) + " on " + e.Process.Host
}

// RunningWarning is [Effect.DescribeRunning] as a clause that warns against freeing the key.
func (e *Effect) RunningWarning() string {
	text := e.DescribeRunning()
	if text == "" {
		return ""
	}
	if e.Process != nil {
		text += " (as stated by its producer)"
	}
	return "its function " + text + ", so nobody may settle it as not done before its process has ended"
}
