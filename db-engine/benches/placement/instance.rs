//! Seeded benchmark clusters: three replicas per group, spread evenly over the old members, with equal or lognormal sizes.

use db_engine::placement::layout::{Group, Layout, LayoutMember, RegionKind, Replica};

use crate::meter::Random;

#[derive(Clone, Copy)]
pub(crate) struct Instance {
    /// Members that hold replicas.
    pub(crate) old: u32,
    /// Empty members.
    pub(crate) new: u32,
    pub(crate) groups: u32,
    /// σ of the logarithm of sizes; 0 for equal ones.
    pub(crate) sigma: f64,
    /// The number of zones, or 1 for none. Each group spans three zones.
    pub(crate) zones: u32,
    pub(crate) databases: u32,
}

/// The median replica size: 1 GiB.
const MEDIAN: f64 = (1_u64 << 30) as f64;

impl Instance {
    /// Generates the layout deterministically.
    pub(crate) fn layout(&self) -> Layout {
        let plain =
            |index: u32| LayoutMember { zone: index % self.zones, ..LayoutMember::plain(index) };
        let mut layout = Layout::new((0..self.old + self.new).map(plain).collect());
        layout.reserve(self.groups as usize, self.groups as usize * 3);
        let mut random = Random(u64::from(self.groups) + u64::from(self.zones));
        let mut left: Vec<Vec<u32>> = vec![Vec::new(); self.zones as usize];
        for index in 0..self.groups {
            let holders = self.holders(&mut random, &mut left);
            let bytes = if self.sigma > 0.0 { random.lognormal(self.sigma) } else { MEDIAN };
            let replicas = holders.map(|member| Replica { member, bytes: bytes as u64 });
            let leader = Some(holders[(random.next() % 3) as usize]);
            let group = Group { kind: RegionKind::Data, database: index % self.databases, leader };
            layout.push(group, &replicas).expect("holders are drawn once");
        }
        layout
    }

    fn holders(&self, random: &mut Random, left: &mut [Vec<u32>]) -> [u32; 3] {
        let mut holders = [0; 3];
        let first = random.next() % u64::from(self.zones);
        for at in 0..3 {
            let zone = ((first + at as u64) % u64::from(self.zones)) as usize;
            // The last members of a round may all hold this group already, hence the fallback below.
            let member = (0..8).find_map(|_| {
                let round = (0..self.old).filter(|member| (member % self.zones) as usize == zone);
                let member = random.draw(&mut left[zone], || round.collect());
                let is_new = !holders[..at].contains(&member);
                if !is_new {
                    left[zone].push(member);
                }
                is_new.then_some(member)
            });
            holders[at] = member.unwrap_or_else(|| {
                let in_zone = (0..self.old).filter(|member| (member % self.zones) as usize == zone);
                let mut free = in_zone.filter(|member| !holders[..at].contains(member));
                free.next().expect("more members than replicas")
            });
        }
        holders
    }
}

impl Random {
    /// A lognormal size (Box and Muller 1958).
    fn lognormal(&mut self, sigma: f64) -> f64 {
        let mut unit = || (self.next() >> 11) as f64 / (1_u64 << 53) as f64;
        let (radius, angle) = (unit().max(f64::MIN_POSITIVE), unit());
        let normal = (-2.0 * radius.ln()).sqrt() * (std::f64::consts::TAU * angle).cos();
        MEDIAN * (sigma * normal).exp()
    }
}
