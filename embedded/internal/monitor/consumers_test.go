package monitor_test

import (
	"testing"
	"time"

	"github.com/effectd/effectd/embedded/internal/monitor"
)

func TestAuditConsumerCountsWhatItSkipped(t *testing.T) {
	type sample struct{ first, delivered, deliveries uint64 }
	for name, c := range map[string]struct {
		samples []sample
		want    uint64
	}{
		"keeps up":                    {[]sample{{1, 10, 10}, {15, 30, 30}}, 0},
		"gets redeliveries":           {[]sample{{1, 10, 10}, {5, 30, 47}}, 0},
		"is never used":               {[]sample{{1, 0, 0}, {500, 0, 0}}, 0},
		"begins after a drop":         {[]sample{{400, 0, 0}, {500, 510, 11}}, 0},
		"stays behind":                {[]sample{{1, 10, 10}, {101, 10, 10}, {201, 10, 10}}, 190},
		"was behind at the start":     {[]sample{{101, 10, 10}}, 90},
		"reads on":                    {[]sample{{1, 10, 10}, {101, 10, 10}, {101, 150, 60}}, 90},
		"skips between two samples":   {[]sample{{1, 10, 10}, {101, 150, 60}}, 90},
		"begins and skips in between": {[]sample{{1, 0, 0}, {101, 150, 60}}, 90},
	} {
		var consumer monitor.AuditConsumer
		now := time.Unix(1e9, 0)
		for _, s := range c.samples {
			consumer = consumer.With(monitor.ConsumerSample{Created: now, First: s.first, Delivered: s.delivered, Deliveries: s.deliveries}, now)
		}
		if consumer.Lost != c.want {
			t.Errorf("a consumer that %s has lost %d events, want %d", name, consumer.Lost, c.want)
		}
		if later := consumer.With(consumer.ConsumerSample, now.Add(25*time.Hour)); later.Lost != 0 {
			t.Errorf("a day later, a consumer that %s has lost %d events, want the loss to be forgotten", name, later.Lost)
		}
	}
}

func TestAuditConsumerCountsWhatItNeverAcknowledged(t *testing.T) {
	type sample struct{ first, floor, pending uint64 }
	for name, c := range map[string]struct {
		samples []sample
		want    uint64
	}{
		"acknowledges nothing":     {[]sample{{1, 0, 50}, {51, 50, 0}}, 50},
		"loses them gradually":     {[]sample{{1, 0, 50}, {21, 20, 30}, {61, 50, 0}}, 60},
		"keeps them as pending":    {[]sample{{1, 0, 50}, {21, 0, 50}, {51, 0, 50}, {51, 50, 0}}, 50},
		"omits one":                {[]sample{{1, 6, 1}, {5, 6, 1}, {11, 50, 0}}, 1},
		"lost them before a start": {[]sample{{51, 0, 50}, {51, 50, 0}}, 50},
		"acknowledges in time":     {[]sample{{1, 0, 50}, {1, 50, 0}, {51, 50, 0}}, 0},
		"holds only retained ones": {[]sample{{11, 30, 20}, {31, 30, 20}}, 0},
	} {
		var consumer monitor.AuditConsumer
		now := time.Unix(1e9, 0)
		for _, s := range c.samples {
			consumer = consumer.With(monitor.ConsumerSample{Created: now, First: s.first, Delivered: 50, Deliveries: 50, AckFloor: s.floor, Pending: s.pending}, now)
		}
		if consumer.Lost != c.want {
			t.Errorf("a consumer that %s has lost %d events, want %d", name, consumer.Lost, c.want)
		}
	}
}
