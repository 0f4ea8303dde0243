<?xml version="1.0" encoding="UTF-8"?>
<!-- Systems that `cluster-benches` compares with and that only Maven has. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>raftcached</groupId>
  <artifactId>rivals</artifactId>
  <version>1</version>
  <dependencies>
    <dependency>
      <groupId>com.hazelcast</groupId>
      <artifactId>hazelcast</artifactId>
      <version>5.7.0</version>
    </dependency>
    <dependency>
      <groupId>org.infinispan</groupId>
      <artifactId>infinispan-server-memcached</artifactId>
      <version>16.0.7</version>
    </dependency>
    <!-- The server loads these annotations, but does not bring them along. -->
    <dependency>
      <groupId>org.infinispan</groupId>
      <artifactId>infinispan-api</artifactId>
      <version>16.0.7</version>
    </dependency>
  </dependencies>
</project>
