-- phpMyAdmin SQL Dump
-- version 5.2.1
-- https://www.phpmyadmin.net/
--
-- Host: 127.0.0.1:3306
-- Erstellungszeit: 03. Feb 2026 um 09:15
-- Server-Version: 10.4.32-MariaDB
-- PHP-Version: 8.2.12

SET SQL_MODE = "NO_AUTO_VALUE_ON_ZERO";
START TRANSACTION;
SET time_zone = "+00:00";


/*!40101 SET @OLD_CHARACTER_SET_CLIENT=@@CHARACTER_SET_CLIENT */;
/*!40101 SET @OLD_CHARACTER_SET_RESULTS=@@CHARACTER_SET_RESULTS */;
/*!40101 SET @OLD_COLLATION_CONNECTION=@@COLLATION_CONNECTION */;
/*!40101 SET NAMES utf8mb4 */;

--
-- Tabellenstruktur für Tabelle `kunden`
--

CREATE TABLE `kunden` (
  `id` int(11) NOT NULL,
  `name` varchar(40) NOT NULL,
  `seit` date NOT NULL DEFAULT current_timestamp()
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4;

INSERT INTO `kunden` (`id`, `name`, `seit`) VALUES
(0, 'Maße', '2020-01-02'),
(7, 'Masse', '0000-00-00');

CREATE TABLE `besuche` (
  `kunde` int(11) DEFAULT NULL
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4;

INSERT INTO `besuche` (`kunde`) VALUES
(7),
(7);

CREATE TABLE `jahre` (
  `jahr` int(11) NOT NULL,
  `summe` int(11) DEFAULT NULL
) ENGINE=MyISAM DEFAULT CHARSET=utf8mb4
PARTITION BY HASH (`jahr`)
PARTITIONS 2;

INSERT INTO `jahre` (`jahr`, `summe`) VALUES
(2024, 1),
(2025, 2);

--
-- Indizes der exportierten Tabellen
--

ALTER TABLE `kunden`
  ADD PRIMARY KEY (`id`),
  ADD UNIQUE KEY `name` (`name`);

ALTER TABLE `besuche`
  ADD KEY `kunde` (`kunde`);

ALTER TABLE `jahre`
  ADD PRIMARY KEY (`jahr`);

--
-- AUTO_INCREMENT für exportierte Tabellen
--

ALTER TABLE `kunden`
  MODIFY `id` int(11) NOT NULL AUTO_INCREMENT, AUTO_INCREMENT=12;

ALTER TABLE `besuche`
  ADD CONSTRAINT `besuche_kunde` FOREIGN KEY (`kunde`) REFERENCES `kunden` (`id`);
COMMIT;

/*!40101 SET CHARACTER_SET_CLIENT=@OLD_CHARACTER_SET_CLIENT */;
/*!40101 SET CHARACTER_SET_RESULTS=@OLD_CHARACTER_SET_RESULTS */;
/*!40101 SET COLLATION_CONNECTION=@OLD_COLLATION_CONNECTION */;
