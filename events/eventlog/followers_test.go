package eventlog

import (
	"context"
	"slices"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/effectd/effectd/events/testkit/tiertest"
)

// Under load, the followers need never be current at the same moment. One that stays behind is left out.
func TestBrieflyLaggingFollowersAreChecked(t *testing.T) {
	infoWithCurrent := func(current string) *jetstream.StreamInfo {
		cluster := &jetstream.ClusterInfo{Leader: "s1"}
		for _, name := range []string{"s2", "s3", "s4"} {
			cluster.Replicas = append(cluster.Replicas, &jetstream.PeerInfo{Name: name, Current: name == current})
		}
		return &jetstream.StreamInfo{Cluster: cluster}
	}
	tiertest.Bubble(t, func(t *testing.T) {
		looks := 0
		got := awaitFollowers(t.Context(), infoWithCurrent(""), func(context.Context) (*jetstream.StreamInfo, error) {
			looks++
			return infoWithCurrent([]string{"s3", "s2"}[looks%2]), nil
		})
		if want := []string{"s1", "s2", "s3"}; !slices.Equal(got, want) {
			t.Errorf("servers = %v, want %v", got, want)
		}
	})
}
