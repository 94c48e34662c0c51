package lag

import "testing"

func TestUrgentGroupsComeFirst(t *testing.T) {
	r := Report{Groups: []Group{
		{Name: "healthy", Cause: None, Amount: Amount{ExpiresIn: new(int64(1))}},
		{Name: "old", Cause: NoMembers, Amount: Amount{Seconds: 900, ExpiresIn: new(int64(600_000))}},
		{Name: "stuck", Cause: Stuck, Amount: Amount{Seconds: 45}},
		{Name: "urgent", Cause: Stuck, Amount: Amount{Seconds: 50, ExpiresIn: new(int64(24))}},
	}}
	r.Sort()
	if r.Groups[0].Name != "urgent" || r.Groups[1].Name != "stuck" || r.Groups[2].Name != "old" {
		t.Errorf("%+v", r.Groups)
	}
}
