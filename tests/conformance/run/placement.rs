//! Moves a database to a new pool with `pools`, and checks that it stays there.

use std::collections::BTreeSet;

use db_engine::cluster::EngineKind;
use db_engine::statement::{ResultTable, Statement};
use db_engine::topology::host;

use super::{APPLY, Run};
use crate::client::Client;
use crate::layout::COLD_POOL;
use crate::stacks::NEW_DATABASE;
use crate::{Error, rows};

/// The devices that make IoTDB create the groups of [`NEW_DATABASE`].
const DEVICES: u64 = 500;

impl Run<'_> {
    pub(super) async fn place_database(&mut self) -> Result<(), Error> {
        self.deployment.reshape(|shape| shape.has_cold_pool = true)?;
        self.change_members(APPLY).await?;
        self.check_placement().await?;
        println!("longest write gap so far: {:.0?}", self.ledger.borrow().longest_gap);

        self.scale_out(COLD_POOL, 1).await?;
        self.check_placement().await?;

        self.lose_first_member(COLD_POOL).await?;
        self.check_placement().await?;

        match self.deployment.client() {
            Some(client) if client.cluster.engine == EngineKind::Iotdb => {
                self.repair_new_groups(&client).await
            }
            Some(_) | None => Ok(()),
        }
    }

    /// IoTDB creates a database's first groups with its first rows, on the emptiest DataNodes.
    async fn repair_new_groups(&self, client: &Client<'_>) -> Result<(), Error> {
        let values = Vec::from_iter((0..DEVICES).map(|n| format!("(now(), 'd{n}', {n})")));
        let statements = [
            format!(
                "CREATE TABLE IF NOT EXISTS {NEW_DATABASE}.meters(device STRING TAG, n INT64 FIELD)"
            ),
            format!(
                "INSERT INTO {NEW_DATABASE}.meters(time, device, n) VALUES {}",
                values.join(", ")
            ),
        ];
        let statements = statements.map(|text| Statement::change(text).with_table_dialect());
        client.run(&client.any_pod().await?, &statements).await?;
        self.deployment.wait_for_replication().await?;

        let Err(misplaced) = self.check_placement().await else {
            return Err("IoTDB has created no group outside the pool, so nothing is tested".into());
        };
        println!("{misplaced}");
        let status = self.deployment.tsinfra("status").await?;
        if !status.contains(&format!("`{NEW_DATABASE}`")) {
            return Err("`status` does not report the misplaced groups".into());
        }

        self.change("unattended").await?;
        self.check_placement().await?;

        let count = Statement::read(format!("SELECT count(n) FROM {NEW_DATABASE}.meters"));
        let result = client.run(&client.any_pod().await?, &[count.with_table_dialect()]).await?;
        let found: u64 = result.iter().flat_map(rows::numbers).sum();
        if found != DEVICES {
            return Err(format!("{NEW_DATABASE} has {found} of {DEVICES} rows").into());
        }
        Ok(())
    }

    /// Asks the database itself where the databases with `pools` are.
    pub(super) async fn check_placement(&self) -> Result<(), Error> {
        let cluster = self.deployment.cluster();
        let prefix = format!("{}-{COLD_POOL}-", cluster.name);

        for (name, _) in cluster.databases.iter().filter(|(_, spec)| !spec.pools.is_empty()) {
            let holders = self.holders(name).await?;
            let has_no_rows_yet = name == NEW_DATABASE && cluster.engine != EngineKind::Tdengine;
            let is_missing = holders.is_empty() && !has_no_rows_yet;
            if is_missing || !holders.iter().all(|pod| pod.starts_with(&prefix)) {
                return Err(format!("database {name} is on {holders:?}").into());
            }
            println!("database {name} is on {holders:?}");
        }
        Ok(())
    }

    /// Returns the pods that hold a data replica of a database.
    async fn holders(&self, database: &str) -> Result<BTreeSet<String>, Error> {
        let cluster = self.deployment.cluster();
        let Some(client) = self.deployment.client() else {
            let key = format!("{}/{}", self.deployment.stack.namespace, cluster.name);
            let mut groups = self.deployment.place.census(&key)?.groups;
            groups.retain(|_, group| group.database.as_deref() == Some(database));
            let replicas = groups.into_values().flat_map(|group| group.replicas.into_values());
            return Ok(replicas.map(|replica| replica.pod).collect());
        };

        let pod = client.any_pod().await?;
        let addresses = if cluster.engine == EngineKind::Iotdb {
            let mut query = Statement::read("SHOW REGIONS");
            if !database.starts_with("root.") {
                query = query.with_table_dialect();
            }
            let regions = client.run(&pod, &[query]).await?;
            let mut regions = cells(&regions[0], ["Database", "Type", "InternalAddress"])?;
            regions.retain(|[name, kind, _]| name == database && kind == "DataRegion");
            Vec::from_iter(regions.into_iter().map(|[.., address]| address))
        } else if matches!(cluster.engine, EngineKind::Kaiwudb(_)) {
            let query = Statement::read(format!(
                "SELECT address FROM kwdb_internal.kv_node_status WHERE node_id IN (SELECT node_id \
                 FROM kwdb_internal.kv_store_status WHERE store_id IN (SELECT unnest(replicas) \
                 FROM kwdb_internal.ranges_no_leases WHERE database_name = '{database}'))"
            ));
            let nodes = client.run(&pod, &[query]).await?;
            let addresses = nodes[0].rows.iter().flatten().filter_map(|cell| cell.as_str());
            Vec::from_iter(addresses.map(str::to_owned))
        } else {
            let queries = ["ins_vnodes", "ins_dnodes"]
                .map(|table| Statement::read(format!("SELECT * FROM information_schema.{table}")));
            let tables = client.run(&pod, &queries).await?;
            let vnodes = cells(&tables[0], ["db_name", "dnode_id"])?;
            let mut dnodes = cells(&tables[1], ["id", "endpoint"])?;
            dnodes.retain(|[id, _]| vnodes.contains(&[database.to_owned(), id.clone()]));
            Vec::from_iter(dnodes.into_iter().map(|[_, address]| address))
        };
        Ok(addresses.iter().map(|address| host(address).to_owned()).collect())
    }
}

/// Returns the text of some columns, for each row.
fn cells<const N: usize>(table: &ResultTable, names: [&str; N]) -> Result<Vec<[String; N]>, Error> {
    let mut columns = [0; N];
    for (column, name) in columns.iter_mut().zip(names) {
        *column = table.column(name).ok_or(format!("the result has no column {name}"))?;
    }

    let text = |cell: &serde_json::Value| cell.as_str().map_or(cell.to_string(), str::to_owned);
    Ok(table.rows.iter().map(|row| columns.map(|column| text(&row[column]))).collect())
}
