package timezone

import (
	"testing"
	"time"
)

// The clocks of Santiago, Havana, Beirut and Amman have changed at midnight.
func TestDateMeansTheFirstInstantOfThatDay(t *testing.T) {
	for _, name := range []string{"", "Europe/Berlin", "Asia/Kathmandu", "America/Santiago", "America/Havana", "Asia/Beirut", "Asia/Amman"} {
		zone, err := Load(name)
		if err != nil {
			t.Fatal(err)
		}
		for day := range 366 {
			date := time.Date(2020, 1, 1+day, 0, 0, 0, 0, time.UTC).Format(time.DateOnly)
			at, err := ParseTime(date, zone)
			local := at.Time().In(zone)
			if err != nil || local.Format(time.DateOnly) != date || local.Add(-1).Format(time.DateOnly) == date {
				t.Errorf("ParseTime(%s, %s) = %v, %v, want the first instant of that day", date, zone, local, err)
			}
		}
	}
}

func TestLocalZoneIsRefused(t *testing.T) {
	for _, name := range []string{"Local", "localtime", "Berlin", "../etc/passwd"} {
		if zone, err := Load(name); err == nil {
			t.Errorf("Load(%q) = %v, want an error", name, zone)
		}
	}
}
