-- Relational values
CREATE DATABASE IF NOT EXISTS assets
USE assets
CREATE SEQUENCE order_no START 100 INCREMENT 5
CREATE SEQUENCE unused_seq START 7
CREATE TABLE site (id INT8 PRIMARY KEY, name STRING NOT NULL UNIQUE, note STRING DEFAULT 'Not Set', opened DATE, CONSTRAINT positive CHECK (id > 0))
INSERT INTO site VALUES (1,'north',NULL,'2020-02-29'),(2,'南厂 🏭','',NULL),(3,'it''s "x"',e'line1\nline2','0001-01-01'),(4,'NULL','NULL','9999-12-31'),(5,' lead',e'cr\r\nlf\r','2020-01-01'),(6,'a,b',e'back\\slash\\','2020-01-01'),(7,'\.',e'tab\t\n\n#x','2020-01-01')
CREATE TABLE meter (id INT8 PRIMARY KEY DEFAULT nextval('order_no'), site INT8 REFERENCES site(id) ON DELETE CASCADE, serial VARCHAR(40), price DECIMAL(12,4), big DECIMAL, f FLOAT8, f4 FLOAT4, raw BYTES, ok BOOL, INDEX by_serial (serial DESC) STORING (price))
INSERT INTO meter (site,serial,price,big,f,f4,raw,ok) VALUES (1,'A',1.5,123456789012345678901234567890.123456789,0.1,0.1,b'\x00\xff\n,"',true),(2,'',0,1e-30,1e300,3.4e38,b'',false),(NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL),(3,'B',-99999999.9999,0.10,-0.0,1e-38,b'NULL',true)
INSERT INTO meter (big) VALUES (1e400)
CREATE TABLE kinds (id UUID PRIMARY KEY DEFAULT gen_random_uuid(), t TIMESTAMP, tz TIMESTAMPTZ, tm TIME, iv INTERVAL, j JSONB, ia INT8[], sa STRING[], ip INET, bt BIT(4), ch CHAR(5))
INSERT INTO kinds (t,tz,tm,iv,j,ia,sa,ip,bt,ch) VALUES ('2026-01-02 03:04:05.123456','2026-01-02 03:04:05.654321+08','23:59:59.999999','1 year 2 mons 3 days 04:05:06.789','{"a":[1,null,"x\ny"],"b":"é\""}',ARRAY[1,NULL,3],ARRAY['a,b','','NULL',NULL,'q"','b\s'],'10.0.0.1/24',B'1010','ab'),(NULL,NULL,NULL,'-1 day','null',ARRAY[]::INT8[],ARRAY[]::STRING[],'::1',NULL,'')
CREATE TABLE nokey (a INT, b STRING)
INSERT INTO nokey VALUES (1,'x'),(1,'x'),(NULL,NULL)
CREATE TABLE onecol (s STRING PRIMARY KEY)
INSERT INTO onecol VALUES (''),('NULL'),('x')
CREATE TABLE empty (id INT PRIMARY KEY)
CREATE TABLE ser (id SERIAL PRIMARY KEY, v INT, dbl INT AS (v*2) STORED, at TIMESTAMPTZ DEFAULT now())
INSERT INTO ser (v) VALUES (1),(2),(NULL)
CREATE TABLE "Odd Name" ("Key Col" INT PRIMARY KEY, "select" STRING)
INSERT INTO "Odd Name" VALUES (1,'x')
CREATE SCHEMA hr
CREATE TABLE hr.staff (id INT PRIMARY KEY, boss INT REFERENCES hr.staff(id), site INT8 REFERENCES site(id))
INSERT INTO hr.staff VALUES (1,NULL,1),(2,1,2)
CREATE VIEW priced AS SELECT m.id, s.name, m.price FROM meter m JOIN site s ON s.id = m.site
CREATE VIEW priced2 AS SELECT id FROM priced WHERE price > 0
COMMENT ON TABLE site IS 'the sites; it''s all'
COMMENT ON COLUMN site.name IS 'shown name'
CREATE USER ana WITH PASSWORD 'Secret-123x'
CREATE ROLE readers
GRANT readers TO ana
CREATE USER certonly
GRANT SELECT ON TABLE site TO readers
GRANT INSERT, UPDATE ON TABLE meter TO ana
GRANT CREATE ON DATABASE assets TO ana
GRANT SELECT ON TABLE priced TO ana

-- Time-series values
CREATE TS DATABASE IF NOT EXISTS meters
USE meters
CREATE TABLE plain (ts TIMESTAMPTZ NOT NULL, v FLOAT8, i INT4) TAGS (dev INT4 NOT NULL, place VARCHAR(32)) PRIMARY TAGS (dev)
INSERT INTO plain VALUES ('2026-12-01 00:00:00.001+00',1.5,1,1,'north'),('2026-12-01 00:00:01+08',NULL,2,1,'north'),('2026-12-02 00:00:00',0.1,NULL,2,NULL),('2026-12-03 00:00:00',-3,4,3,'南'),('1969-12-31 23:59:59.999',7,7,44,'')
CREATE TABLE kinds (ts TIMESTAMPTZ NOT NULL, a INT2, b INT8, f FLOAT4, d FLOAT8, o BOOL, c CHAR(8), vc VARCHAR(40), nc NCHAR(8), nv NVARCHAR(20), vb VARBYTES(20), t2 TIMESTAMP, t3 TIMESTAMPTZ) TAGS (dev VARCHAR(20) NOT NULL, line INT2 NOT NULL, tf FLOAT8, tb BOOL, tc CHAR(6), tn NCHAR(6), tv VARBYTES(8)) PRIMARY TAGS (dev, line)
INSERT INTO kinds VALUES ('2026-12-01 00:00:00.123',-32768,-9223372036854775808,0.1,1e300,true,'ab','a,b "q"','南厂','🏭 x',b'\x01\xff','2026-01-02 03:04:05.678','2026-01-02 03:04:05.678+08','d,1',1,0.5,true,'x','北',b'\x02')
INSERT INTO kinds VALUES ('2026-12-01 00:00:01',NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,NULL,'d2',2,NULL,NULL,NULL,NULL,NULL)
INSERT INTO kinds VALUES ('2026-12-01 00:00:02',1,9223372036854775807,3.4e38,1e-300,false,'','NULL','',e'l1\nl2',b'','1970-01-01','1970-01-01','NULL',3,-1,false,'','',b'')
INSERT INTO kinds VALUES ('2026-12-01 00:00:03',1,1,1.1,0.30000000000000004,false,' l','it''s',' ',e'b\\s',b'a\\b,"','1970-01-01','1970-01-01','007',3,-1,false,'1','2',b'3')
CREATE TABLE dflt (ts TIMESTAMPTZ NOT NULL DEFAULT now(), v INT4 DEFAULT 5, s VARCHAR(10) DEFAULT 'Abc') TAGS (dev INT4 NOT NULL, grp INT4) PRIMARY TAGS (dev) RETENTIONS 400d
INSERT INTO dflt VALUES ('2026-12-10',NULL,NULL,1,1),('2026-12-11',2,'x',2,2)
CREATE INDEX by_grp ON dflt (grp)
COMMENT ON TABLE dflt IS 'with defaults'
CREATE TABLE enc (ts TIMESTAMPTZ NOT NULL, v INT4 ENCODE 'simple8b' COMPRESS 'zstd' LEVEL 'high') TAGS (dev INT4 NOT NULL) PRIMARY TAGS (dev) WITH HASH(20)
INSERT INTO enc VALUES ('2026-12-10',1,1),('2026-12-10',2,77)
CREATE TABLE micro (ts TIMESTAMPTZ(6) NOT NULL, v INT4) TAGS (dev INT4 NOT NULL) PRIMARY TAGS (dev)
INSERT INTO micro VALUES ('2026-12-10 00:00:00.000001',1,1),('2026-12-10 00:00:00.000002',2,1)
CREATE TABLE tsempty (ts TIMESTAMPTZ NOT NULL, v INT4) TAGS (dev INT4 NOT NULL) PRIMARY TAGS (dev)
CREATE TABLE altered (ts TIMESTAMPTZ NOT NULL, v INT4) TAGS (dev INT4 NOT NULL) PRIMARY TAGS (dev)
INSERT INTO altered VALUES ('2026-12-10',1,1)
ALTER TABLE altered ADD COLUMN w FLOAT8
ALTER TABLE altered ADD TAG place VARCHAR(10)
INSERT INTO altered (ts,v,w,dev,place) VALUES ('2026-12-11',2,2.5,2,'p')
GRANT SELECT ON TABLE plain TO ana
CREATE TABLE nano (ts TIMESTAMPTZ(9) NOT NULL, t6 TIMESTAMP(6), i INT8, f FLOAT4, d FLOAT8, o BOOL, vc VARCHAR(40), nc NCHAR(8), vb VARBYTES(20), g GEOMETRY) TAGS (dev VARCHAR(20) NOT NULL, tv VARBYTES(8)) PRIMARY TAGS (dev)
INSERT INTO nano VALUES ('2026-12-10 00:00:00.000000001','2026-01-02 03:04:05.000002',-9223372036854775808,0.1,1e300,true,e'it\'s\r\n"x",\\','南',b'\x01\xff','POINT(1 2)','NULL',b''),('2026-12-10 00:00:00.123456789',NULL,NULL,NULL,NULL,NULL,'NULL','',NULL,NULL,'d',NULL)
INSERT INTO micro VALUES ('1969-12-31 23:59:59.998001',3,2)
CREATE TABLE microempty (ts TIMESTAMPTZ(6) NOT NULL, v INT4) TAGS (dev INT4 NOT NULL) PRIMARY TAGS (dev)
CREATE TABLE shapes (ts TIMESTAMPTZ NOT NULL, g GEOMETRY) TAGS (dev INT4 NOT NULL) PRIMARY TAGS (dev)
INSERT INTO shapes VALUES ('2026-12-10','LINESTRING(0 0, 1 1)',1)
CREATE TABLE positive (ts TIMESTAMPTZ NOT NULL, v INT4) TAGS (dev INT4 NOT NULL) PRIMARY TAGS (dev)
CREATE STREAM flow INTO positive WITH OPTIONS (max_delay = '2h') AS SELECT ts, v, dev FROM tsempty WHERE v > 0

-- The other kinds of objects in KWDB's SQL reference
CREATE DATABASE objects
USE objects
COMMENT ON DATABASE objects IS 'each kind; it''s all'
CREATE TABLE t (id INT8 PRIMARY KEY, v INT8, j JSONB, CONSTRAINT small CHECK (v < 1000), FAMILY a (id, v), FAMILY b (j))
INSERT INTO t VALUES (1, -1, '{"a":1}'), (2, 2, NULL)
ALTER TABLE t ADD CONSTRAINT pos CHECK (v > 0) NOT VALID
CREATE INVERTED INDEX by_j ON t (j)
CREATE UNIQUE INDEX by_v ON t (v)
COMMENT ON INDEX t@by_v IS 'unique'
CREATE MATERIALIZED VIEW mv AS SELECT v, count(*) AS n FROM t GROUP BY v
CREATE INDEX mv_n ON mv (n)
CREATE VIEW over_mv AS SELECT n FROM mv
CREATE TABLE copied AS SELECT id + 1 AS id, v FROM t
CREATE INDEX by_id ON copied (id)
ALTER TABLE copied ADD CONSTRAINT broken FOREIGN KEY (id) REFERENCES t (id) NOT VALID
CREATE TABLE child (id INT8, n INT8, PRIMARY KEY (id, n)) INTERLEAVE IN PARENT t (id)
INSERT INTO child VALUES (1, 1)
CREATE TABLE listed (site STRING PRIMARY KEY) PARTITION BY LIST (site) (PARTITION north VALUES IN ('n'), PARTITION other VALUES IN ('a', 'b'))
CREATE TABLE ranged (id INT8 PRIMARY KEY, v INT8, INDEX i (v) PARTITION BY RANGE (v) (PARTITION few VALUES FROM (1) TO (10))) PARTITION BY RANGE (id) (PARTITION low VALUES FROM (0) TO (10))
CREATE TABLE hashed (id INT8 PRIMARY KEY) PARTITION BY HASH (id) (PARTITION p1 VALUES IN (0), PARTITION p2 VALUES IN (1))
INSERT INTO hashed VALUES (1), (2)
SET experimental_enable_hash_sharded_indexes = true
CREATE TABLE sharded (id INT8 PRIMARY KEY, at INT8, INDEX by_at (at) USING HASH WITH BUCKET_COUNT = 4)
INSERT INTO sharded VALUES (1, 1)
CREATE TABLE rare (s STRING COLLATE de PRIMARY KEY, tz TIMETZ, vb VARBIT, bl BLOB, cl CLOB)
INSERT INTO rare VALUES ('ä' COLLATE de, '10:00:00+08', B'101', b'\x00\xff', 'long')
CREATE TABLE log (v INT8)
CREATE TRIGGER logged AFTER INSERT ON t FOR EACH ROW INSERT INTO objects.log (v) VALUES (NEW.v)
CREATE TRIGGER earlier AFTER INSERT ON t FOR EACH ROW PRECEDES logged $$ BEGIN INSERT INTO log (v) VALUES (0); INSERT INTO log (v) VALUES (1); END $$
CREATE PROCEDURE total(a INT) $$ BEGIN DECLARE b INT DEFAULT 1; SELECT sum(v) + a + b, 'it''s; $' FROM t; END $$
COMMENT ON PROCEDURE total IS 'adds'
GRANT EXECUTE ON PROCEDURE total TO ana
CREATE FUNCTION twice(a INT) RETURNS INT LANGUAGE LUA BEGIN 'function twice(a) return a * 2 + #'''' end' END
CREATE SCHEDULE yearly FOR SQL 'INSERT INTO objects.log (v) VALUES (1)' RECURRING '@yearly' WITH SCHEDULE OPTIONS on_execution_failure = 'pause'
PAUSE SCHEDULE yearly
CREATE AUDIT logins ON USER FOR ALL TO ALL
CREATE AUDIT writes ON TABLE t FOR INSERT, DELETE TO ana
ALTER AUDIT writes ENABLE

-- Queries
SELECT * FROM assets.site
SELECT * FROM assets.meter
SELECT * FROM assets.kinds
SELECT * FROM assets.nokey
SELECT * FROM assets.onecol
SELECT * FROM assets.empty
SELECT * FROM assets.ser
SELECT * FROM assets."Odd Name"
SELECT * FROM assets.hr.staff
SELECT * FROM assets.priced
SELECT * FROM assets.priced2
SELECT * FROM meters.plain
SELECT * FROM meters.kinds
SELECT * FROM meters.dflt
SELECT * FROM meters.enc
SELECT * FROM meters.micro
SELECT * FROM meters.nano
SELECT * FROM meters.microempty
SELECT * FROM meters.shapes
SELECT * FROM meters.tsempty
SELECT * FROM meters.altered
SELECT * FROM objects.t
SELECT * FROM objects.mv
SELECT * FROM objects.over_mv
SELECT * FROM objects.copied
SELECT * FROM objects.child
SELECT * FROM objects.hashed
SELECT * FROM objects.sharded
SELECT * FROM objects.rare
SELECT * FROM objects.log
SELECT count(n + 0), sum(n + 0) FROM bulk.readings
SELECT twice(i) FROM meters.plain
CALL objects.total(1)
-- A restore qualifies the name in `nextval`, and continues each sequence after its last value.
SELECT create_statement FROM assets.kwdb_internal.create_statements WHERE database_name = 'assets' AND schema_name IN ('public', 'hr') AND descriptor_type != 'sequence' AND descriptor_name != 'meter'
SELECT create_statement FROM objects.kwdb_internal.create_statements WHERE schema_name = 'public'
SELECT table_name, column_name, kwdb_sql_type, column_default FROM meters.information_schema.columns WHERE table_schema = 'public'
SELECT table_name, "lifetime" FROM kwdb_internal.kwdb_retention WHERE table_name = 'dflt'
SELECT indexdef FROM objects.pg_catalog.pg_indexes
SELECT conname, convalidated FROM objects.pg_catalog.pg_constraint WHERE contype = 'c'
SELECT "type", "comment" FROM system.comments
SELECT trigger_name, trigger_order FROM [SHOW TRIGGERS FROM objects.t]
SELECT name, target_table_name, "options"::JSONB->>'max_delay', "query" FROM kwdb_internal.kwdb_streams
SELECT schedule_name, schedule_expr, schedule_details, execution_args, next_run FROM system.scheduled_jobs WHERE owner = 'root'
SELECT audit_name, target_type, target_name, operations, operators, "enable" FROM kwdb_internal.audit_policies
SELECT username, "isRole" FROM system.users
SELECT "role", "member" FROM system.role_members
SELECT table_name, grantee, privilege_type FROM assets.information_schema.table_privileges WHERE table_schema = 'public'
SELECT procedure_name, grantee, privilege_type FROM objects.information_schema.procedure_privileges
