package effecttest

import (
	"slices"
	"strings"
	"testing"

	"github.com/effectd/effectd/embedded/internal/testnode"
	"github.com/effectd/effectd/events/testkit/tiertest"
	"github.com/effectd/effectd/events/wire"
)

// A consumer that the node provides is recreated and reported, whether it was deleted while the node
// was stopped or running.
func TestDeletedConsumerIsRecreatedAndReported(t *testing.T) {
	tiertest.System(t)
	t.Parallel()
	receiver := newNotifyReceiver(t)
	r := testnode.New(t, testnode.NewService(t))
	x := r.SwitchToExternalServer()
	r.WriteFile("effectd.yaml", "replicas: 1\nnotify: {url: \""+receiver.URL+"\", on: [pause]}\n")
	r.Start()
	t.Cleanup(r.Stop) // stop the node before the server
	js := x.Connect()
	type consumer struct{ stream, name string }
	exists := func(c consumer) bool {
		_, err := js.Consumer(t.Context(), c.stream, c.name)
		return err == nil
	}
	isReported := func(c consumer, findings []wire.Finding) bool {
		return slices.ContainsFunc(findings, func(f wire.Finding) bool {
			return f.Severity == wire.SeverityWarning && strings.Contains(f.Message, "consumer "+c.name+" ") &&
				strings.Contains(f.Message, " "+c.stream+" ") && strings.Contains(f.Message, "has lost its position")
		})
	}
	whileStopped := []consumer{{wire.LogStream, "audit-main-auditor"}, {wire.DenialStream, "denials-main-operator"}}
	whileRunning := []consumer{{wire.FeedStream, "audit-main-auditor"}, {wire.HeadStream, "audit-main-auditor"}, {wire.FeedStream, "notify"}}
	untouched, all := consumer{wire.DenialStream, "denials-main-auditor"}, slices.Concat(whileStopped, whileRunning)
	for _, c := range all {
		testnode.Eventually(t, c.name+" exists on "+c.stream, func() bool { return exists(c) })
	}

	r.Stop()
	for _, c := range whileStopped {
		testnode.Must(t, js.DeleteConsumer(t.Context(), c.stream, c.name))
	}
	x.Stop() // a stream must still count as the same one
	x.Start()
	js = x.Connect()
	r.Start()
	for _, c := range whileStopped {
		testnode.Eventually(t, c.name+" is reported on "+c.stream, func() bool { return isReported(c, r.Status().Findings) })
	}
	r.OpenTask("idle", 1)
	r.CheckFeed() // the feed has been opened, which also creates consumers
	for _, c := range whileRunning {
		testnode.Must(t, js.DeleteConsumer(t.Context(), c.stream, c.name))
	}
	for _, c := range whileRunning {
		testnode.Eventually(t, c.name+" is reported on "+c.stream, func() bool { return exists(c) && isReported(c, r.Status().Findings) })
	}
	if _, err := r.UserClient("operator").Pause(t.Context(), wire.PauseRequest{PauseScope: wire.PauseScope{TaskID: "idle"}, Reason: "maintenance"}); err != nil {
		t.Fatal(err)
	}
	testnode.Eventually(t, "the notifier works again", func() bool { return receiver.count("pause", "maintenance") == 1 })

	r.Restart()
	for _, c := range all {
		testnode.Eventually(t, c.name+" is still reported on "+c.stream, func() bool { return isReported(c, r.Status().Findings) })
	}
	if findings := r.Status().Findings; isReported(untouched, findings) {
		t.Errorf("findings = %+v, want none about %s", findings, untouched.name)
	}
	status, err := r.UserClient("producer").Status(t.Context())
	testnode.Must(t, err)
	if slices.ContainsFunc(all, func(c consumer) bool { return isReported(c, status.Findings) }) {
		t.Errorf("a producer's findings = %+v, want none about consumers", status.Findings)
	}
}
