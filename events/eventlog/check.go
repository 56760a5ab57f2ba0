package eventlog

import (
	"fmt"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events/wire"
)

// checkStreamInfo validates the stream's configuration and state. If it finds any problems, it
// returns a [*Distrust] error that lists all of them. It cannot detect whether the server calls
// fsync.
func checkStreamInfo(info *jetstream.StreamInfo, want Config) error {
	problems := listReportedDamage(statusFromStreamInfo(info))
	if want.Copy == "" {
		problems = append(findConfigProblems(info.Config, want), problems...)
	}
	if len(problems) == 0 {
		return nil
	}
	return &Distrust{Reason: "stream " + want.streamName() + ": " + strings.Join(problems, "; ")}
}

// findConfigProblems lists the settings that could block readers, or allow entries to be lost,
// removed, rewritten or forged.
func findConfigProblems(c jetstream.StreamConfig, want Config) []string {
	var found []string
	for _, rule := range []struct {
		broken  bool
		message string
	}{
		{len(c.Subjects) != 1 || c.Subjects[0] != wire.LogSubject, "must have " + wire.LogSubject + " as its only subject"},
		{c.Storage != jetstream.FileStorage, "does not use file storage"},
		{c.Replicas < want.Replicas, fmt.Sprintf("%d replicas, want %d", c.Replicas, want.Replicas)},
		{c.PersistMode != jetstream.DefaultPersistMode, "persists asynchronously"},
		{c.NoAck, "does not acknowledge messages"},
		{c.Retention != jetstream.LimitsPolicy, "does not use the \"limits\" retention policy"},
		{c.Discard != jetstream.DiscardNew, "is configured to discard old entries"},
		{c.MaxBytes <= 0, "does not have a size limit"},
		{c.MaxMsgs > 0, "limits the number of messages"},
		{c.MaxMsgsPerSubject > 0, "limits the number of messages per subject"},
		{c.MaxMsgSize > 0, "limits the size of a message"},
		{c.MaxAge > 0, "limits the age of messages"},
		{c.AllowMsgTTL || c.SubjectDeleteMarkerTTL > 0, "allows TTLs"},
		{c.AllowRollup, "allows rollup"},
		{!c.DenyDelete, "allows messages to be deleted"},
		{!c.DenyPurge && !isPurgeable(c), "allows messages to be purged"},
		{!c.AllowDirect, "does not allow direct get requests"},
		{c.Sealed, "is sealed"},
		{c.Mirror != nil, "is a mirror"},
		{len(c.Sources) > 0, "has sources"},
		{c.SubjectTransform != nil, "transforms subjects"},
		{c.RePublish != nil, "republishes"},
		{c.AllowMsgCounter, "is a counter"},
		{c.AllowMsgSchedules, "allows scheduled messages"},
		{c.Duplicates > maxDuplicateWindow, "has a duplicate window longer than " + maxDuplicateWindow.String()},
	} {
		if rule.broken {
			found = append(found, rule.message)
		}
	}
	return found
}

// listReportedDamage lists the data loss that the server reports.
func listReportedDamage(s Status) []string {
	var found []string
	if s.LastSeq > 0 && s.FirstSeq != 1 {
		found = append(found, fmt.Sprintf("begins at entry %d", s.FirstSeq))
	}
	if s.Lost > 0 {
		found = append(found, fmt.Sprintf("reports %d lost messages", s.Lost))
	}
	if s.Deleted > 0 {
		found = append(found, fmt.Sprintf("reports %d deleted messages", s.Deleted))
	}
	if len(found) == 0 && s.Messages != s.LastSeq {
		found = append(found, fmt.Sprintf("contains %d messages, although its last sequence number is %d", s.Messages, s.LastSeq))
	}
	return found
}

// hasQuorum reports whether the stream has a leader and a majority of its servers are online. An
// isolated server still replies to info requests, but reports no leader.
func hasQuorum(info *jetstream.StreamInfo) bool {
	if info.Config.Replicas <= 1 || info.Cluster == nil {
		return true
	}
	away := 0
	for _, r := range info.Cluster.Replicas {
		if r.Offline {
			away++
		}
	}
	return info.Cluster.Leader != "" && away <= info.Config.Replicas/2
}

func statusFromStreamInfo(info *jetstream.StreamInfo) Status {
	s := Status{
		Stream:    info.Config.Name,
		Created:   info.Created.UTC(),
		Replicas:  info.Config.Replicas,
		FirstSeq:  info.State.FirstSeq,
		LastSeq:   info.State.LastSeq,
		Messages:  info.State.Msgs,
		Bytes:     info.State.Bytes,
		MaxBytes:  info.Config.MaxBytes,
		Deleted:   info.State.NumDeleted,
		Quorum:    hasQuorum(info),
		Purgeable: isPurgeable(info.Config),
	}
	if info.State.Lost != nil {
		s.Lost = len(info.State.Lost.Msgs)
	}
	return s
}
