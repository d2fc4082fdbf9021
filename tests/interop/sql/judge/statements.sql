-- One statement a line, on the tables of judging.py. Each must give PostgreSQL's answer, unless it begins
-- with "refused:", or with "differs:" and so is among the differences in docs/sql-dialect.md.

-- Filters and order
select id, item, qty, price, paid, ts, loc, big, amount, day from t order by id
select id from t where qty > 3 and paid order by id
select id from t where qty is null or not paid order by id
select id from t where qty between 2 and 4 order by id
select id from t where qty not between 2 and 4 order by id
select id from t where qty in (1, 3, null) order by id
select id from t where qty not in (1, 3) order by id
select id from t where qty not in (1, 3, null) order by id
select id from t where item in ('tea', 'Rice') order by id
select id from t where qty is distinct from 2 order by id
select id from t where paid is not true order by id
select id from t where price = 19.99 order by id
select id from t where price in (19.99, 2.5) order by id
select id from t where price > 10 and price <= 19.99 order by id
select id from t where qty > 2.5 order by id
select id from t where qty = '3' order by id
select id from t where price > '10.5' order by id
select id from t where paid = 't' order by id
select id from t where (user_id, qty) = (3, 4) order by id
select id from t where (user_id, qty) > (8, 2) order by id
select id from t where (user_id, qty) in ((3, 4), (1, 2)) order by id
select id, qty from t order by qty, id
select id, qty from t order by qty desc, id
select id, qty from t order by qty desc nulls last, id limit 7 offset 3
select id from t order by id fetch first 3 rows only
select id from t order by id offset 2 rows fetch next row only
select id from t order by id limit all offset 195
select id from t order by price * qty desc nulls last, id limit 5
select distinct item from t order by item
select distinct lower(item) from t order by lower(item)
select distinct ts::date from t order by ts::date
select distinct on (user_id) user_id, id from t order by user_id, ts desc
select ts, ts::date from t order by id
select id, id from t order by 1
select id as a, qty as a from t order by id
select t.id, u.id from t join u on u.id = t.user_id order by t.id
select 1, 1, 'a', 'a'
select item from t order by item collate "C", id
select ts::date from t order by ts desc limit 3
refused: select id from t order by qty fetch first 3 rows with ties
refused: select count(*) from a tablesample bernoulli (0)
refused: select id from t for update
refused: select ID from t

-- Numbers
select 3^2, 2^(-1), 2^0.5, 2 * 3^2, -2^2
select (19.99*100)::bigint, 2.5::int, 3.5::int, (-2.5)::int, 2.4::bigint
select 12345678901234567.89::numeric(20,2)
select 12345678901234567.89 + 0.01
select 0.1 + 0.2 = 0.3, 0.1 * 3 = 0.3, 1.1 * 1.1 = 1.21
select 7 / 2, -7 / 2, 7 / 2.0, 7 % 3, -7 % 3, 7.5 % 2
select mod(7, 3), mod(-7, 3), div(7, 2), div(7.5, 2)
select 1e3, 1.5e-3, 18446744073709551615, 9223372036854775807
select round(2.5), round(-2.5), round(1.005, 2), round(1234.5678, -2), round(1234, -2)
select floor(-1.5), ceil(-1.5), ceiling(1.2), trunc(-1.7), trunc(1.789, 2), sign(-3), abs(-4)
select sqrt(16), cbrt(27), exp(1), ln(10), log(100), log(2, 8), power(2, 10), power(2, -2), pi()
select greatest(1, null, 3), least(1.5, null, 3)
select nullif(1, 1), coalesce(null, 2), nullif(2, 1)
select 5 & 3, 5 | 3, 5 # 3, 1 << 4, 256 >> 2
select '12'::int, ' 12 '::bigint, '1.5'::float, '1e3'::float8, '1.555'::numeric(5,2), 'NaN'::float8 > 1
select 0.1::float * 3, 1::float / 3
select true::int, 0::boolean, 'yes'::boolean, true::text
select id, qty * price, qty + 1, qty - 10, qty / 2, qty % 2 from t order by id
select id, qty * 0.1 = 0.3, floor(qty * 0.1 * 10) from t order by id
select id, round(price::numeric, 1), round((price * 1.19)::numeric, 2) from t order by id
select id, (price * 100)::bigint from t order by id
select id, price::numeric(10,1) from t order by id
select id, qty::float / 3, qty::numeric / 3, qty / 3.0 from t order by id
select id, qty / nullif(user_id - 3, 0) from t order by id
select id, case when user_id = 3 then null else qty / (user_id - 3) end from t order by id
select id, big + 1, big - 18446744073709551000, big % 7 from t order by id
select id from t where big = 18446744073709551614
select id from t where big in (18446744073709551614, 18446744073709551612) order by id
select id from t where big > '18446744073709551610' order by id
select count(distinct big), max(big), min(big), sum(big) from t
select sum(amount), max(amount), min(amount) from t
select id, amount * 1.19, amount + 0.005, amount * qty, -amount, abs(amount) from t order by id
select id from t where amount = 7.07 or amount in (14.14, 21.21) order by id
select id from t where amount > price order by id
select id, round(amount), round(amount, 1), floor(amount), ceil(amount), trunc(amount, 1), amount::bigint from t order by id
select id, coalesce(amount, 0.5), greatest(amount, 100.25) from t order by id
select id, case when paid then amount else 0.01 end from t order by id
select id, amount / 3 from t where id > 0 order by id
select floor(price / 5) * 5 as bucket, count(*) from t group by 1 order by 1
select id / 50, count(*) from t group by id / 50 order by id / 50
select 1 / 0
select 1.0 / 0
select 9223372036854775807 + 1
select 'x'::int
select 1000::numeric(3,1)
select sqrt(-1)
select ln(0)
refused: select width_bucket(price, 0, 100, 10) from t
refused: select to_char(1234.5, '9,999.00')
refused: select sum(id + 9000000000000000000) from t
differs: select id, price::int from t where price = 2.5 order by id
differs: select round(price) from t where price = 2.5
differs: select (12345678901234567.89 / 1)::text
differs: select 0.000000000001::numeric
differs: select 2147483647::int + 1

-- Aggregates
select count(*), count(qty), count(distinct item), count(distinct qty) from t
select sum(qty), avg(qty), min(qty), max(qty) from t
select sum(price), avg(price), min(item), max(item), min(ts), max(loc) from t
select sum(qty), avg(qty), max(item), count(*) from t where false
select sum(qty) / count(*), sum(qty) / 7, count(*) / 7, max(qty) / 2 from t
select 100.0 * count(*) filter (where paid) / count(*) from t
select round(100.0 * sum(case when paid then 1 else 0 end) / count(*), 1) from t
select 100 * sum(case when paid then 1 else 0 end) / count(*) from t
select sum(paid::int), avg(paid::int) from t
select round(avg(qty), 2), round(avg(price)::numeric, 2), round(sum(qty) * 1.19, 2) from t
select sum(qty * price) / sum(qty) from t
select sum(price::numeric), sum(price::numeric(10,2)), sum(price) from t
select avg(amount) from t where id > 0
select sum(distinct qty), avg(distinct qty) from t
select count(distinct ts::date), count(distinct ts) from t
select count(distinct (user_id, item)) from t
select stddev(qty), stddev_pop(price), variance(qty), var_pop(qty) from t
select corr(qty, price), covar_pop(qty, price), regr_slope(price, id) from t
select bool_and(paid), bool_or(paid), every(id >= 0) from t
select percentile_cont(0.5) within group (order by id), percentile_cont(0.95) within group (order by price) from t
select user_id, percentile_cont(0.9) within group (order by qty desc) from t group by 1 order by 1
select user_id, string_agg(item, ',' order by id) from t group by 1 order by 1
select string_agg(distinct item, ',' order by item) from t
select string_agg(n::text, ',') from (select n from b order by n desc) s
select array_agg(n) from (select n from b order by n desc) s
select user_id, array_agg(qty order by id) from t group by 1 order by 1
select array_agg(distinct item order by item) from t
select item, count(*) from t group by item order by count desc, item
select item, sum(qty) from t group by item having sum(qty) > 80 order by sum(qty) desc, item
select item, sum(qty) / count(*) from t group by 1 order by sum(qty) / count(*), 1
select upper(item) as name, count(*) from t group by name order by name
select item, coalesce(sum(qty) filter (where paid), 0) from t group by 1 order by 1
select item, paid, count(*) from t group by rollup (item, paid) order by 1, 2, 3
select item, paid, grouping(item), count(*) from t group by cube (item, paid) order by 1, 2, 3, 4
select item, paid, count(*) from t group by grouping sets ((item), (paid)) order by 1, 2, 3
select avg(total), max(total), sum(total) / count(*) from (select sum(qty) as total from t group by user_id) s
select total / n from (select sum(qty) as total, count(*) as n from t) s
select max(count) from (select count(*) from t group by user_id) s
select sqrt(sum(qty)), ln(sum(qty)), power(sum(qty), 2), sum(qty) % 7, sum(qty)::text from t
select user_id, repeat('*', (sum(qty) / 10)::int) from t group by 1 order by 1
refused: select mode() within group (order by item) from t
refused: select percentile_disc(0.5) within group (order by qty) from t
refused: select json_agg(item) from t

-- Windows
select id, row_number() over (order by id desc) from t order by id
select id, rank() over (order by qty), dense_rank() over (order by qty desc) from t order by id
select id, percent_rank() over (order by qty), cume_dist() over (order by qty) from t order by id
select id, ntile(7) over (order by id) from t order by id
select id, (row_number() over (order by id) - 1) / 10, id - row_number() over (order by id) from t order by id
select id, lag(qty) over w, lead(qty, 2, 0) over w from t window w as (partition by user_id order by id) order by id
select id, sum(qty) over (order by id), sum(qty) over (partition by item), count(*) over () from t order by id
select id, sum(id) over (order by qty) from t order by id
select id, avg(qty) over (order by id rows between 6 preceding and current row) from t order by id
select id, count(*) over (order by ts range between interval '2 hours' preceding and current row) from t order by id
select id, first_value(item) over w, last_value(item) over w, nth_value(item, 2) over w from t window w as (partition by user_id order by id) order by id
select id, qty / sum(qty) over (partition by user_id) from t order by id
select item, sum(qty) * 100.0 / sum(sum(qty)) over () from t group by 1 order by 1
select ts::date, sum(qty) - lag(sum(qty)) over (order by ts::date) from t group by 1 order by 1
select id, count(*) filter (where paid) over (order by id) from t order by id
select id from (select id, row_number() over (partition by user_id order by price desc, id) as r from t) s where r <= 2 order by id
select id, ts - lag(ts) over (partition by user_id order by ts) from t order by id
select count(*) from (select ts - lag(ts) over (partition by user_id order by ts) as gap from t) s where gap > interval '1 day'
select n, row_number() over () from (select n from b order by n desc) s

-- Joins, subqueries and sets
select u.name, count(t.id) from u left join t on t.user_id = u.id group by 1 order by 1
select u.id, t.id from t right join u on t.user_id = u.id and t.qty > 6 order by 1, 2
select a.n, u.id from a full join u on a.n = u.id order by 1, 2
select n, count(*) from a join b using (n) group by n order by n
select a.n, b.n from a cross join b order by 1, 2
select count(*) from t x join t y on x.user_id = y.user_id and y.ts between x.ts and x.ts + interval '2 days'
select id from u where id in (select user_id from t where qty = 7) order by id
select id from u where id not in (select qty from t) order by id
select id from u where id not in (select user_id from t) order by id
select id from u where exists (select 1 from t where t.user_id = u.id and qty > 6) order by id
select id from u where not exists (select 1 from t where t.user_id = u.id) order by id
select id, (select count(*) from t where t.user_id = u.id) from u order by id
select id, (select sum(qty) from t where t.user_id = u.id) from u order by id
select id from t where price > (select avg(price) from t) order by id
select id from t x where price = (select max(price) from t where user_id = x.user_id) order by id
select id from u where id = any (select n from a) order by id
select id from u where id > all (select n from a) order by id
select (select n from b)
select n from a union select n from b order by n
select n from a union all select n from b order by n desc
select n from a except select n from b where n > 1
select n from a intersect select n from b order by 1
select n from a except all select n from b
select n from a intersect all select n from b order by n
select qty, paid from t except all select qty, paid from t where id < 150 order by 1, 2
select qty from t intersect all select qty from t where id < 20 order by 1
select count(*) from (select n from a except all select n from b) s
select 'all' as name, count(*) from t union all select item, count(*) from t group by item order by name
select 1 union all select 2.5 order by 1
with s as (select n from b order by n desc) select n from s limit 1
select n from (select n from b order by n desc) s limit 2
select n from (select n from b order by n desc) s where n < 3 limit 1
with d as (select ts::date, sum(qty) as q from t group by 1), m as (select avg(q) from d) select ts from d, m where q > avg order by ts
with recursive r(n) as (select 1 union all select n + 1 from r where n < 5) select sum(n) from r
select * from (values (1, 'a'), (2, 'b')) v(n, s) order by n
select g from generate_series(1, 9, 2) g order by g
select generate_series(1, 3)
select d, count(id) from generate_series(timestamptz '2025-03-27', timestamptz '2025-04-02', interval '1 day') d left join t on date_trunc('day', ts) = d group by d order by d
refused: select u.id, x.id from u, lateral (select id from t where user_id = u.id order by ts limit 1) x order by 1
refused: select id, (select item from t where user_id = u.id order by ts limit 1) from u order by id
select * from (select n, 1 as x from a) z left join (select n, 2 as y from b where n > 1) c using (n) order by 1
select n, x from (select n from b where n > 1) c right join (select n, 1 as x from a) z using (n) order by n
select id, count(*) from u full join (select id + 10 as id from u) v using (id) full join (select 99 as id) w using (id) group by id order by id
select qty from t join u using (id) where id = 2
select name from u left join t using (id) order by id desc
select count(*) from t x join t y on (x.user_id, x.qty) = (y.user_id, y.qty)
select id, (qty, id) <> (1, id), (qty, id) < (3, 50), (qty, 3) not in ((1, 3), (2, 3)) from t order by id
select n, -n as m from a order by m
select id, -qty as qty from t order by qty + 0, id
select coalesce(qty, 0) as qty, id from t order by qty is null, qty, id
select item, sum(qty) as qty from t group by 1 order by sum(qty) desc, item
select qty + 1 from (select user_id, sum(qty) as qty from t group by 1 order by sum(qty) desc, user_id limit 3) s
select id from t where qty <> 0 and price / qty > 3 order by id
select id from t where user_id = 3 or 10 / (user_id - 3) > 1 order by id
with c as (select v from (select item as v from t union all select qty::text from t) s where v ~ '^[0-9]+$') select count(*) from c where v::int > 1
select id, sum(case when id = 9 then 1e15 when id % 9 < 4 then 0 else price end) over (order by id rows 1 preceding) from t order by id
select id, stddev(price) over w, avg(price) over w, variance(price) over w from t window w as (order by id rows 2 preceding) order by id
select percentile_cont(0.7) within group (order by x), percentile_cont(0.5) within group (order by x) filter (where x > 0) from (values (0), (10), (20), (1000000)) v(x)
select id, lag(qty, 1, 0.5) over (order by id) from t order by id
select array_remove(array[1, null], null), array_length(string_to_array('', ','), 1), (array[1, 2])[-1], array[1, 2] || null
select g, d from generate_series(1::int, 2::int) g, generate_series('2025-04-01'::timestamptz, '2025-04-02', '1 day') d order by 1, 2
select count(*) from t where id > now()
refused: with r as (select id from t order by random() limit 10) select count(*) from r x join r y using (id)
refused: select * from a natural full join b
select ts::timestamptz(0), ts::timestamp(3) from t order by id
refused: select '[1, 2]'::jsonb = '[1,2]'::jsonb
differs: select 1800000000000000867 * 1.0 - 1800000000000000000 + coalesce(1800000000000000867, 0.5) - 1800000000000000000
differs: select 'a b' ~ '\bb'
differs: select timestamptz '2025-07-01 12:00Z' at time zone 'CET'

-- Text
select id, lower(item), upper(item), initcap(item), length(item), char_length(item), octet_length(item) from t order by id
select id from t where item like 't%' or item like '_ice' order by id
select id from t where item ilike 'RI%' and item not like 'r%' order by id
select id from t where item ~ '^[a-z]+$' and item !~* 'TEA' order by id
select 'a%b' like 'a\%b', 'a.b' like 'a_b', 'ab' like 'a'
select left('hello', 2), left('hello', -2), right('hello', 2), right('hello', -2)
select substring('hello' from 2 for 3), substring('hello', 0, 3), substr('hello', 4), substring('hello' for 2)
select substring('order-123' from '[0-9]+'), substring('a=1' from 'a=(.)')
select position('l' in 'hello'), strpos('hello', 'z'), starts_with('hello', 'he')
select trim('  a '), ltrim('xxa', 'x'), rtrim('a  '), trim(both 'x' from 'xax'), trim(leading '0' from '007')
select lpad('7', 3, '0'), rpad('abc', 2), repeat('ab', 2), reverse('abc'), replace('aXa', 'a', 'b'), translate('abc', 'ab', 'x')
select split_part('a,b,c', ',', 2), split_part('a,b,c', ',', -1), split_part('a', ',', 3)
select regexp_replace('a1b22', '[0-9]+', '#'), regexp_replace('a1b22', '[0-9]+', '#', 'g'), regexp_replace('ab', '(a)(b)', '\2\1')
select (regexp_match('id=42;', 'id=([0-9]+)'))[1], regexp_match('ab', '(a)(b)'), regexp_match('ab', 'x')
select md5('tea'), ascii('a'), chr(228), to_hex(255), overlay('hello' placing 'X' from 2 for 3)
select 'a' || null, concat('a', null, 1), concat_ws('-', 'a', null, 'b'), concat(true, 1.5)
select id, item || ':' || qty, 'p' || price, 'at ' || ts, concat(loc, paid), 'a' || amount from t order by id
select id, price::text, qty::text, paid::text, ts::text, loc::text, big::text, ts::date::text from t order by id
select 'hello'::varchar(3), 'hello'::varchar, 1e20::float8::text, 0.00001::float8::text, 12.5::numeric::text
select E'a\tb', 'it''s', $$a'b$$
select case item when 'tea' then 1 when 'rice' then 2 end, count(*) from t group by 1 order by 1
select coalesce(nullif(item, ''), 'none'), count(*) from t group by 1 order by 1
select 'ab'::bytea, length('größe'), upper('grün')
select id, item similar to '(tea|r_ce)', item not similar to '%[A-Z.]%', item similar to 't.a' from t order by id
refused: select format('%s!', item) from t
select '\x41'::bytea
differs: select upper('ß')
differs: select (1.50 * 2)::text

-- Dates and times
select id, ts::date, date(ts), ts::time, ts::timestamp, loc::timestamptz, loc::date, day::date from t order by id
select date_trunc('day', ts), count(*) from t group by 1 order by 1
select date_trunc('hour', ts), date_trunc('minute', loc) from t order by id
select date_trunc('week', ts), date_trunc('month', ts), date_trunc('quarter', loc), date_trunc('year', ts) from t order by id
select date_trunc('day', ts, 'America/New_York'), date_trunc('month', day::date) from t order by id
select date_trunc('week', ts)::date, sum(qty) from t group by 1 order by 1
select date_bin('15 minutes', ts, '2025-01-01'), date_bin(interval '1 day', loc, timestamp '2025-01-01 06:00') from t order by id
select extract(year from ts), extract(month from ts), extract(day from ts), extract(hour from ts), extract(minute from ts) from t order by id
select extract(second from ts), extract(milliseconds from ts), extract(microseconds from ts) from t order by id
select extract(dow from ts), extract(isodow from ts), extract(doy from ts), extract(week from ts), extract(quarter from ts) from t order by id
select extract(epoch from ts), extract(epoch from loc), extract(epoch from day::date), date_part('hour', loc) from t order by id
select extract(hour from ts) / 5, floor(extract(minute from ts) / 15) from t order by id
select extract(hour from ts)::int / 6, count(*) from t where extract(dow from ts) in (0, 6) group by 1 order by 1
select floor(extract(epoch from ts) / 3600) * 3600 as "time", avg(price) from t where ts between '2025-03-29T00:00:00Z' and '2025-03-30T12:00:00Z' group by 1 order by 1
select to_timestamp(floor(extract(epoch from ts) / 300) * 300) from t order by id
select to_timestamp(1700000000), to_timestamp(1700000000.25)
select extract(minute from timestamp '2025-01-01 02:05' - timestamp '2025-01-01'), extract(day from timestamp '2025-01-03 01:00' - timestamp '2025-01-01')
select extract(epoch from max(ts) - min(ts)), extract(hour from max(ts) - min(ts)), (max(ts) - min(ts))::text from t
select extract(epoch from interval '1 year 1 day'), extract(month from interval '14 months'), extract(hour from interval '30 hours')
select avg(ts - loc::timestamptz), max(ts - loc::timestamptz), sum(ts - loc::timestamptz) from t
select id from t where ts >= '2025-03-30' and ts < '2025-03-31' order by id
select id from t where ts > '2025-04-01 12:00+02' order by id
select id from t where loc > '2025-04-01T12:00:00+09:00' order by id
select id from t where ts > date '2025-04-01' and loc < timestamp '2025-04-03 08:00' order by id
select id from t where ts::date = '2025-03-30' or ts::date in ('2025-03-28', '2025-04-02') order by id
select id from t where ts::date between '2025-03-29' and '2025-03-30' order by id
select id from t where ts::time between '09:00' and '17:00' order by id
select count(*) from t where ts < '9999-12-31' and ts > '0001-01-02' and loc < date '9999-12-31'
select count(*) from t where ts > loc
select count(*) from t where ts > now() - interval '100 years' and ts < current_timestamp and ts < current_date and loc < localtimestamp
select current_date = now()::date, now() - now(), current_date - (current_date - 7)
select date_trunc('day', timestamp '0001-01-01 05:00'), date_bin('1 hour', timestamp '0001-01-01 05:30', timestamp '2000-01-01')
select ts + interval '1 day', ts + interval '24 hours', ts - interval '1 month', loc + interval '90 minutes', ts + '2 hours' from t order by id
select ts + qty * interval '1 hour', ts - interval '1 day' * 1.5, interval '1 hour' / 4 from t order by id
select ts + (qty || ' days')::interval from t order by id
select date '2025-03-01' + 31, date '2025-03-01' - 1, date '2025-03-01' - date '2024-12-31', date '2025-01-31' + interval '1 month'
select date '2025-03-01' + interval '5 hours', date '2025-03-01' - interval '1 second'
select max(ts::date) - min(ts::date), (max(ts::date) - min(ts::date)) / 2 from t
select interval '25 hours' > interval '1 day', interval '1 month' = interval '30 days', interval '01:30:00', interval '2' hour
select interval '1 year 2 months 3 days 04:05:06.5'::text, (-interval '1 hour')::text, interval '0 seconds'::text
select ts at time zone 'Asia/Kolkata', loc at time zone 'America/New_York', timezone('UTC', ts) from t order by id
select (ts at time zone 'America/Los_Angeles')::date, count(*) from t group by 1 order by 1
select loc at time zone 'UTC' at time zone 'Europe/Berlin', ts at time zone '+02:00' from t order by id
select to_char(ts, 'YYYY-MM'), count(*) from t group by 1 order by 1
select to_char(ts, 'YYYY-MM-DD HH24:MI:SS.MS'), to_char(loc, 'DD.MM.YY HH12 AM'), to_char(ts, 'yyyy-mm-dd"T"hh24:mi OF') from t order by id
select to_char(ts, 'Day, Mon DD'), to_char(ts, 'FMDay FMMonth FMDD'), to_char(ts, 'dy MON D ID DDD'), to_char(day::date, 'IYYY-"W"IW WW Q') from t order by id
select to_date('01.03.2025', 'DD.MM.YYYY'), to_date('2025-03', 'YYYY-MM'), to_timestamp('2025-03-01 14', 'YYYY-MM-DD HH24')
select make_date(2025, 3, 1), make_date(extract(year from ts)::int, 1, 1) from t where id = 1
select least(ts, '2025-03-30'), coalesce(nullif(ts, ts), '2025-01-01'), greatest(ts, loc) from t order by id
select case when paid then ts else '2025-01-01' end from t order by id
select timestamptz '2025-03-30 02:30', timestamptz '2025-10-26 02:30', '2025-03-01T06:30:00.000+0200'::timestamptz
select '2025-03-01T23:30:00-05:00'::date, '2025-03-01T23:30:00-05:00'::timestamp
select '2025-02-30'::date
refused: select age(ts) from t
refused: select to_char(ts, 'J') from t
refused: select (ts, ts + interval '1 hour') overlaps (loc, loc) from t
refused: select make_interval(days => 3)

-- Arrays and JSON
select id from t where item = any (array['tea', 'rice']) order by id
select id from t where qty = any ('{1,2}') order by id
select id from t where qty <> all (array[1, 2]) order by id
select id from t where ts::date = any (array['2025-03-30']::date[]) order by id
select id from t where 'tea' = any (string_to_array(item, ' ')) order by id
select array[1, 2, null], array['a b', 'c"d', ''], array[1.5, 2.5], array[date '2025-03-01'], '{1,2}'::bigint[]
select (array[1, 2, 3])[2], (array[1, 2, 3])[5], (array[1, 2, 3])[2:3], array_length(array[1, 2], 1), cardinality(array[1, 2])
select array[1, 2] || 3, array_append(array[1], 2), array[1, 2] @> array[2], array[1, 2] && array[3], array_position(array[5, 6], 6)
select array_to_string(array['a', 'b'], '-'), string_to_array('a,b', ','), array[1, 2]::text
select unnest(array[3, 1, 2])
select x from unnest(array[3, 1, 2]) x order by x
select word, count(*) from (select unnest(string_to_array(item, ' ')) as word from t) s group by 1 order by 1
select user_id, (array_agg(item order by ts desc))[1] from t group by 1 order by 1
select id, meta->>'city', meta->'city', meta->'geo'->>'lat', meta->>'none', meta->>'note' from t order by id
select id, meta#>>'{geo,lat}', meta#>'{geo}', tags->>0, tags ->> -1, json_extract_path_text(meta, 'geo', 'lat') from t order by id
select meta->>'city', avg((meta->'geo'->>'lat')::float), sum((meta->>'visits')::int) from t group by 1 order by 1
select id from t where (meta->>'visits')::int > 9 and meta->>'city' = 'Oslo' order by id
select id from t order by meta->>'visits', id
select id, json_array_length(tags), json_typeof(tags), json_typeof(meta->'visits'), json_typeof(meta->'note') from t order by id
select tag, count(*) from (select json_array_elements_text(tags) as tag from t) s group by 1 order by 1
select id, json_array_elements(tags) from t
select '{"a":{"b":[1,2]}}'::json->'a'->'b'->>1, ('{"a":1}'::jsonb->'a')::int
refused: select id from t where meta::jsonb @> '{"city":"Oslo"}'
refused: select tag from t, json_array_elements_text(tags) tag
refused: select json_build_object('a', 1)

-- The catalogue
select column_name, data_type, is_nullable from information_schema.columns where table_schema = 'public' and table_name = 'u' and ordinal_position < 3 order by ordinal_position
select table_name, table_type from information_schema.tables where table_schema = 'public' order by 1
select tablename from pg_tables where schemaname = 'public' order by 1
select attname, format_type(atttypid, atttypmod) from pg_attribute where attrelid = 't'::regclass and attname in ('ts', 'big', 'price') order by attnum
select current_schema(), current_setting('server_encoding'), 'u'::regclass::oid = to_regclass('public.u')::oid

-- Neither names nor spellings change the meaning
select percentile_cont(0.9) within group (order by "RATE OF DESCENT") from (values (10), (20), (110)) v("RATE OF DESCENT")
select percentile_cont(0.9) within group (order by id + length(' DESC')) from t
select percentile_cont(0.9) within group (order by id using >), percentile_cont(0.9) within group (order by id using <) from t
select lag(qty, 1, 5e-1) over (order by id), lead(qty, 1, 1::float8/2) over (order by id) from t order by id
select lag(qty, 1, sqrt(2)) over (order by id), lag(qty, 1, 1::numeric/4) over (order by id) from t order by id
select lag(amount, 1, 125e-3) over (order by id), lag(big, 1, 0.5) over (order by id) - big from t order by id
select lag(qty::int, 1, 5000000000) over (order by id) from t order by id
select lag(qty, 1, '7') over (order by id), lag(price, 1, '0.5') over (order by id), lag(item, 1, 'n.a.') over (order by id) from t order by id
select lag(qty, 1, null) over (order by id), lag(price, 1, -1) over (order by id), lag(paid, 1, 'f') over (order by id) from t order by id
select lag(ts::date, 1, timestamp '2025-01-01 06:30') over (order by id) from t order by id
select lag(loc, 1, timestamptz '2025-01-01 06:30+05') over (order by id), lag(ts, 1, '2025-07-01 06:30') over (order by id) from t order by id
select lag(ts - timestamptz '2025-03-01', 1, interval '1 hour') over (order by id) from t order by id
select user_id, lag(sum(qty), 1, 5e-1) over (order by user_id), lag(count(*), 1, 0) over (order by user_id) from t group by 1 order by 1
select lag(qty, 1, '0.5') over (order by id) from t order by id
with r as (select id, 'random()' as how from u) select count(*) from r x join r y using (id)
with t as (select id from t order by random() limit 10) select count(*) from t
refused: with r as (select id from t order by random() limit 10) select count(*) from "r" x join "r" y using (id)
refused: with r as (select id from t order by "random"() limit 10) select count(*) from r x join r y using (id)
refused: with r as (select id from t order by random() limit 10), s as (select * from r) select count(*) from s x join s y using (id)
select PG_CATALOG.abs(-1), "pg_catalog".abs(-2)
select (select relname from pg_class c where not c.oid = 0)
