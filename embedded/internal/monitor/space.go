package monitor

import (
	"fmt"
	"slices"
	"time"

	"github.com/effectd/effectd/aggregate/words"
	"github.com/effectd/effectd/events/base/hint"
)

// The kinds of a [Store].
const (
	LogSpace     = "log_space"
	PayloadSpace = "payload_space"
	DiskSpace    = "disk_space"
	// ArchiveSpace is the free space beyond what `archive enable` needs.
	ArchiveSpace = "archive_space"
)

// limitOfSpace names the [Limit] that reports the same store.
var limitOfSpace = map[string]string{LogSpace: "log_bytes", PayloadSpace: "payload_bytes", DiskSpace: "disk_reserve"}

// Space is what a node has concluded from measuring its stores.
type Space struct {
	Forecasts []Forecast
	// IsArchivable is set if the log's stream does not need `archive enable`.
	IsArchivable bool
	// ArchiveRoom is the room of the [ArchiveSpace]. It is negative if the command does not fit, and
	// zero if that is unknown.
	ArchiveRoom    int64
	ArchiveCommand string
}

// The log counts as going to fill if its date is within minLogHorizon, or within logHorizonWindows
// times the window of its growth. So a short history says nothing about a date that is years away.
const (
	minLogHorizon     time.Duration = 30 * day
	logHorizonWindows               = 1000
)

// forecasts returns the forecasts that are reported. While requests are refused for lack of capacity,
// a store that is near its limit has none, because it may be too full for them already.
func (v *View) forecasts() []Forecast {
	logFills := slices.ContainsFunc(v.Space.Forecasts, func(f Forecast) bool {
		return f.Kind == LogSpace && f.Left <= max(minLogHorizon, logHorizonWindows*f.Window)
	})
	isRefusing := slices.ContainsFunc(v.Problems, func(p Problem) bool { return p.Check == capacityCheck })
	return slices.DeleteFunc(slices.Clone(v.Space.Forecasts), func(f Forecast) bool {
		return f.isPremature() || f.Kind == ArchiveSpace && !logFills || isRefusing && v.isNearLimit(f)
	})
}

// isPremature reports whether less than a minute of growth, such as a node's start, is the only
// evidence for a distant date. A store that fills within hours keeps its date.
func (f Forecast) isPremature() bool {
	return f.Window < time.Minute && f.Left > max(f.Notice, logHorizonWindows*f.Window)
}

func (v *View) isNearLimit(f Forecast) bool {
	return slices.ContainsFunc(v.Limits, func(l Limit) bool { return l.Name == limitOfSpace[f.Kind] && l.Ratio() >= nearLimitRatio })
}

func (v *View) spaceEnds() (all []end) {
	for _, f := range v.forecasts() {
		all = append(all, end{kind: f.Kind, at: v.Now.Add(f.Left), notice: f.Notice, isEstimate: true,
			describe: func() (string, *Finding) { return v.describeSpace(f) }})
	}
	return all
}

func (v *View) describeEstimate(f Forecast) string {
	return fmt.Sprintf("at about %s, if the growth of the last %s continues", formatTime(v.wallTime(v.Now.Add(f.Left))), words.ApproxDuration(f.Window))
}

func (v *View) describeSpace(f Forecast) (string, *Finding) {
	const refused = "; new effects are then refused"
	var title, summary, consequence, advice, remedy string
	switch f.Kind {
	case LogSpace:
		title, summary, consequence = "The log is going to fill", "the log will be full ", refused
		remedy = applyCommand.String()
		advice = "if the disk has room, raise limits.log_bytes in effectd.yaml and run " + remedy + v.Space.adviseOnArchive()
	case PayloadSpace:
		title, summary, consequence = "The payload store is going to fill", "the payload store will be full ", "; new effects with a protected payload are then refused"
		advice = "raise payload_bytes or lower payload_keep in effectd.yaml, and restart the node"
	case DiskSpace:
		title, summary, consequence = "The disk is going to fill", "the free disk space will fall below disk_reserve ", refused
		advice = "free up disk space, or enlarge the disk"
	default:
		title, summary = "Archiving must be enabled soon", "the log is growing, and the disk space to enable archiving will run out "
		advice, remedy = "enlarge the disk, or "+v.Space.howToArchive(), v.Space.ArchiveCommand
	}
	summary += v.describeEstimate(f)
	isLeftToLeader := !v.Leads && (f.Kind == LogSpace || f.Kind == PayloadSpace)
	if v.isNearLimit(f) || isLeftToLeader { // another warning has the date
		return summary, nil
	}
	return summary, newEndWarning(title, summary+consequence, advice, remedy)
}

// describeLimitEnd returns a clause about when a limit will be reached, or "" if it has no date.
func (v *View) describeLimitEnd(l Limit) string {
	for _, f := range v.forecasts() {
		if limitOfSpace[f.Kind] == l.Name {
			return "; the limit will be reached " + v.describeEstimate(f)
		}
	}
	return ""
}

// adviseOnArchive returns a clause to follow the advice to raise the log's limit.
//
// It recommends `archive enable` only while that is estimated to fit.
func (s Space) adviseOnArchive() string {
	switch {
	case s.IsArchivable:
		return "; or run " + hint.New("archive run", "--keep DURATION").String() + " to free space at once, then lower archive.keep and restart the node"
	case s.ArchiveRoom > 0:
		return "; or " + s.howToArchive()
	case s.ArchiveRoom < 0:
		return fmt.Sprintf("; to turn archiving on instead, the disk needs %d MiB more free space", -s.ArchiveRoom>>20+1)
	}
	return ""
}

func (s Space) howToArchive() string {
	return "set archive.dir on another disk and archive.keep in effectd.yaml, stop all nodes, and run " + s.ArchiveCommand
}
